//! Malformed requests, unsupported versions and other protocol edge cases.

use headrace_server::{ListenerConfig, ServerConfig};
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, FindCoordinatorRequest,
    InitProducerIdRequest, MetadataRequest,
};
use headrace_wire::{api, ApiKey, Reader, Str};
use tokio::io::AsyncWriteExt;

use crate::harness::TestBroker;

/// Builds a header-only frame with correlation ID 7 and a null client ID.
fn header_only(key: i16, version: i16) -> Vec<u8> {
    let mut frame = 10u32.to_be_bytes().to_vec();
    frame.extend_from_slice(&key.to_be_bytes());
    frame.extend_from_slice(&version.to_be_bytes());
    frame.extend_from_slice(&7i32.to_be_bytes());
    frame.extend_from_slice(&(-1i16).to_be_bytes());
    frame
}

#[test]
fn invalid_request_closes_only_its_connection() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut healthy = broker.client().await;
        let mut random = vec![0u8; 64];
        let random_source = headrace_env::real().random;
        random.iter_mut().for_each(|byte| *byte = random_source.next_u64() as u8);
        random[..4].copy_from_slice(&60u32.to_be_bytes());
        for bad in [
            header_only(ApiKey::Produce as i16, 2),
            header_only(ApiKey::Metadata as i16, 99),
            header_only(ApiKey::Metadata as i16, -1),
            header_only(ApiKey::Vote as i16, 0),
            header_only(9_999, 0),
            header_only(-5, 0),
            // A Metadata request whose array claims 2^31 topics.
            [&22u32.to_be_bytes()[..], &[0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f], &[0xff; 11]]
                .concat(),
            // 200 MB
            (200u32 << 20).to_be_bytes().to_vec(),
            random,
        ] {
            let mut client = broker.client().await;
            client.stream.write_all(&bad).await.expect("open");
            assert!(client.receive_bytes().await.is_none(), "{bad:?}");
        }
        let response =
            healthy.call(1, &MetadataRequest { topics: None, ..Default::default() }).await;
        assert_eq!(response.brokers.len(), 1);
        broker.stop().await;
    });
}

#[test]
fn api_versions_responds_to_any_version() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.stream.write_all(&header_only(ApiKey::ApiVersions as i16, 99)).await.expect("open");
        let mut body = Reader::new(client.receive_bytes().await.expect("a response"));
        assert_eq!(body.i32(), Ok(7));
        let response = ApiVersionsResponse::decode(&mut body, 0).expect("version 0");
        assert_eq!(response.error_code, 35);
        assert_eq!(response.api_keys.len(), 1);
        assert_eq!((response.api_keys[0].api_key, response.api_keys[0].max_version), (18, 5));

        // The connection remains usable with a supported version.
        let named = ApiVersionsRequest {
            client_software_name: Str::from("test"),
            client_software_version: Str::from("1"),
            ..Default::default()
        };
        let response = client.call(4, &named).await;
        let advertised =
            response.api_keys.iter().map(|k| (k.api_key, k.min_version, k.max_version));
        // Keys 71 and 72 are advertised only with a client metrics subscription.
        let served = api::SERVED.iter().map(|entry| (entry.key as i16, entry.min, entry.max));
        assert!(advertised.eq(served.filter(|(key, ..)| !(71..=72).contains(key))));
        assert_eq!(client.call(3, &ApiVersionsRequest::default()).await.error_code, 42);
        broker.stop().await;
    });
}

#[test]
fn producer_ids_are_unique_and_transactional_ids_have_a_coordinator() {
    simulate(async {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        let request = InitProducerIdRequest { producer_epoch: -1, ..Default::default() };
        let mut ids = Vec::new();
        // Use more than one block of IDs.
        for _ in 0..1_100 {
            let response = client.call(4, &request).await;
            assert_eq!((response.error_code, response.producer_epoch), (0, 0));
            ids.push(response.producer_id);
        }
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
        let transactional =
            InitProducerIdRequest { transactional_id: Some(Str::from("tx")), ..request };
        let rejected = client.call(4, &transactional).await;
        assert_eq!((rejected.error_code, rejected.producer_epoch), (16, -1), "no coordinator yet");
        broker.stop().await;
    });
}

#[test]
fn each_listener_advertises_its_own_address() {
    simulate(async {
        let outside = ListenerConfig::plaintext("outside", "0.0.0.0", 9093);
        let config = ServerConfig { listeners: vec![outside], ..ServerConfig::default() };
        let broker = TestBroker::start_with(config).await;
        let internal = (broker.address.ip().to_string(), i32::from(broker.address.port()));
        let advertised = ("outside.example".to_owned(), 19_092);
        let addresses = broker.server.addresses();
        assert_eq!(addresses.len(), 2);
        for ((_, address), expected) in addresses.iter().zip([internal, advertised]) {
            let mut client = broker.client_at(*address).await;
            let metadata = client.call(12, &MetadataRequest::default()).await;
            let endpoints =
                metadata.brokers.iter().map(|broker| (broker.host.to_string(), broker.port));
            assert!(endpoints.eq([expected.clone()]), "{metadata:?}");
            let cluster = client.call(1, &DescribeClusterRequest::default()).await;
            let endpoints =
                cluster.brokers.iter().map(|broker| (broker.host.to_string(), broker.port));
            assert!(endpoints.eq([expected.clone()]), "{cluster:?}");
            let keys = vec![Str::from("g")];
            let find = FindCoordinatorRequest { coordinator_keys: keys, ..Default::default() };
            let coordinator = loop {
                let coordinator = client.call(4, &find).await.coordinators.remove(0);
                // Retry while `__consumer_offsets` is being created.
                if coordinator.error_code != 15 {
                    break coordinator;
                }
            };
            assert_eq!((coordinator.host.to_string(), coordinator.port), expected);
        }
        broker.stop().await;
    });
}
