//! A model of one replica group that calls the real decisions. README.md describes it.

mod config;
mod group;
mod large;
mod members;
mod nodes;
mod properties;
mod raft;
mod recovery;
mod replica;
mod small;

use std::collections::BTreeSet;

use stateright::{Checker, Expectation, HasDiscoveries, Model};

use config::Config;

/// Visits every state within the bounds, unless an invariant fails unexpectedly.
fn verify(config: Config) {
    let mut required = BTreeSet::from_iter(config.violates.iter().copied());
    let mut forbidden = BTreeSet::new();
    for property in config.properties() {
        match property.expectation {
            Expectation::Sometimes => required.insert(property.name),
            _ => !required.contains(property.name) && forbidden.insert(property.name),
        };
    }
    let finish = HasDiscoveries::AnyOf(forbidden.clone());
    let checker = config.checker().finish_when(finish).spawn_bfs().join();
    for name in forbidden {
        if let Some(path) = checker.discovery(name) {
            let state = path.last_state().clone();
            panic!("violated: {name}\nsteps: {:?}\nstate: {state:?}", path.into_actions());
        }
    }
    required.retain(|name| checker.discovery(name).is_none());
    assert!(required.is_empty(), "not reached: {required:?}");
    println!("{} states", checker.unique_state_count());
}

/// Requires a counterexample to `property`, and prints it.
fn refute(property: &'static str, config: Config) {
    let finish = HasDiscoveries::AnyOf(BTreeSet::from([property]));
    let checker = config.checker().finish_when(finish).spawn_bfs().join();
    let path = checker.discovery(property);
    let path = path.unwrap_or_else(|| panic!("no counterexample to: {property}"));
    println!("violated: {property}\nsteps: {:?}", path.into_actions());
}
