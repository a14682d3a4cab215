//! Compiles .proto sources for the schema registry, without access to the file system.

use std::collections::HashMap;

use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

/// The parser is recursive, so unbounded nesting would overflow its stack.
const MAX_NESTING: usize = 100;

struct InMemoryResolver {
    files: HashMap<String, String>,
    well_known: GoogleFileResolver,
}

impl FileResolver for InMemoryResolver {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match self.files.get(name) {
            Some(text) => File::from_source(name, text),
            None => self.well_known.open_file(name),
        }
    }
}

/// Returns the descriptors of the file `name` and its imports, dependencies first.
///
/// # Errors
/// Returns the compiler's message with the location of the error.
pub fn compile(name: &str, files: Vec<(String, String)>) -> Result<Vec<u8>, String> {
    for (name, text) in &files {
        if nesting(text) > MAX_NESTING {
            return Err(format!("{name}: blocks are nested more than {MAX_NESTING} deep"));
        }
    }
    let resolver = InMemoryResolver {
        files: files.into_iter().collect(),
        well_known: GoogleFileResolver::new(),
    };
    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true).include_source_info(false);
    compiler.open_file(name).map_err(|error| format!("{error:?}"))?;
    Ok(compiler.encode_file_descriptor_set())
}

/// Returns the maximum bracket depth, ignoring strings and comments.
fn nesting(text: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let mut bytes = text.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'{' | b'[' | b'(' | b'<' => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b'}' | b']' | b')' | b'>' => depth = depth.saturating_sub(1),
            quote @ (b'"' | b'\'') => {
                while let Some(inside) = bytes.next() {
                    match inside {
                        b'\\' => drop(bytes.next()),
                        // String literals cannot span lines.
                        end if end == quote || end == b'\n' => break,
                        _ => {}
                    }
                }
            }
            b'/' if bytes.peek() == Some(&b'/') => drop(bytes.by_ref().find(|&b| b == b'\n')),
            b'/' if bytes.peek() == Some(&b'*') => {
                bytes.next();
                let mut previous = 0;
                bytes.by_ref().find(|&b| std::mem::replace(&mut previous, b) == b'*' && b == b'/');
            }
            _ => {}
        }
    }
    deepest
}
