//! Combines the URL's options, the credentials file and the environment into a store's client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, Error, ObjectStore, RetryConfig};

use crate::credentials::Credentials;
use crate::location::Provider;

/// Callers have deadlines and retry, so these retries only hide brief failures.
const RETRIES: usize = 3;
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The library lets these replace the URL's endpoint.
const OTHER_ENDPOINTS: [&str; 2] = ["aws_endpoint_url_s3", "azure_storage_use_emulator"];

#[derive(Clone, PartialEq)]
pub(crate) struct Settings {
    provider: Provider,
    bucket: String,
    options: BTreeMap<String, String>,
    pub variables: Credentials,
    /// The names in the file that have the provider's prefix, but no meaning.
    pub unknown: Vec<String>,
}

impl Provider {
    fn variable_prefix(self) -> &'static str {
        match self {
            Provider::Aws => "aws_",
            Provider::Google => "google_",
            Provider::Azure => "azure_",
        }
    }

    fn knows(self, name: &str) -> bool {
        match self {
            Provider::Aws => name.parse::<AmazonS3ConfigKey>().is_ok(),
            Provider::Google => name.parse::<GoogleConfigKey>().is_ok(),
            Provider::Azure => name.parse::<AzureConfigKey>().is_ok(),
        }
    }
}

/// Returns whether a variable selects an identity, as opposed to an option of the client.
fn is_credential(name: &str) -> bool {
    const PARTS: &str = "access_key account_key master_key sas_ token secret service_account \
        credential client_id role_arn skip_signature azure_cli msi_ object_id";
    PARTS.split_whitespace().any(|part| name.contains(part))
}

impl Settings {
    /// The URL overrides the file, and the file overrides the environment.
    pub fn new(
        (provider, bucket, options): (Provider, String, BTreeMap<String, String>),
        mut file: Credentials,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Settings {
        let has_prefix = |name: &String| name.starts_with(provider.variable_prefix());
        file.retain(|name, _| has_prefix(name));
        let unknown = file.keys().filter(|name| !provider.knows(name)).cloned().collect();
        let mut variables = Credentials::new();
        // Keys from two sources must not be mixed, as with a stale session token.
        if !file.keys().any(|name| is_credential(name)) {
            variables.extend(environment.filter(|(name, _)| has_prefix(name)));
        }
        variables.extend(file);
        if options.contains_key("endpoint") {
            variables.retain(|name, _| !OTHER_ENDPOINTS.contains(&name.as_str()));
        }
        Settings { provider, bucket, options, variables, unknown }
    }

    /// Without keys, a client would query the host's metadata service and send its identity to the
    /// endpoint. That is meant only for the provider's own service.
    pub fn check_keys(&self, file: Option<&std::path::Path>) -> Result<(), String> {
        let (names, expected): (&[&str], _) = match self.provider {
            Provider::Aws => (
                &["aws_access_key_id", "aws_web_identity_token_file"],
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ),
            Provider::Google => (
                &["google_service_account_key", "google_service_account"],
                "the JSON key of a service account",
            ),
            Provider::Azure => (
                &["azure_storage_account_key", "azure_storage_sas_key", "azure_client_secret"],
                "AZURE_STORAGE_ACCOUNT_KEY",
            ),
        };
        let has_keys = names.iter().any(|name| self.variables.contains_key(*name));
        let is_provider = |endpoint: &String| {
            let url = url::Url::parse(endpoint).ok().filter(|url| url.scheme() == "https");
            url.is_some_and(|url| url.domain().is_some_and(|host| host.ends_with(".amazonaws.com")))
        };
        if has_keys || self.options.get("endpoint").is_none_or(is_provider) {
            return Ok(());
        }
        let file = file.map_or("the credentials file".into(), |path| path.display().to_string());
        Err(format!("a custom endpoint needs credentials: put {expected} in {file}"))
    }

    /// Returns these settings with a checksum on every write, if that is a change.
    pub fn with_checksums(&self) -> Option<Settings> {
        let mut settings = self.clone();
        let previous = settings.variables.insert("aws_checksum_algorithm".into(), "sha256".into());
        (self.provider == Provider::Aws && previous.is_none()).then_some(settings)
    }

    pub fn build(&self) -> Result<Arc<dyn ObjectStore>, Error> {
        let Settings { bucket, options, .. } = self;
        let retry = RetryConfig {
            max_retries: RETRIES,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        let mut settings = self.variables.clone();
        let is_plaintext = options.get("endpoint").is_some_and(|url| url.starts_with("http://"));
        let client = [
            (ClientConfigKey::AllowHttp, is_plaintext.to_string()),
            // Longer than any caller's deadline.
            (ClientConfigKey::Timeout, "300s".to_owned()),
        ];
        settings.extend(client.map(|(key, value)| (key.as_ref().to_owned(), value)));
        macro_rules! configured {
            ($builder:ty) => {{
                let known = settings.iter().filter_map(|(k, value)| Some((k.parse().ok()?, value)));
                let builder = <$builder>::new().with_retry(retry);
                known.fold(builder, |builder, (key, value)| builder.with_config(key, value))
            }};
        }
        Ok(match self.provider {
            Provider::Aws => {
                let builder = configured!(AmazonS3Builder).with_bucket_name(bucket);
                let builder = options.iter().fold(builder, |builder, (key, value)| match &**key {
                    "endpoint" => builder.with_endpoint(value),
                    "region" => builder.with_region(value),
                    _ => builder.with_virtual_hosted_style_request(value == "virtual"),
                });
                Arc::new(builder.build()?)
            }
            Provider::Google => {
                let builder = configured!(GoogleCloudStorageBuilder).with_bucket_name(bucket);
                Arc::new(options.values().fold(builder, |b, url| b.with_base_url(url)).build()?)
            }
            Provider::Azure => {
                let builder = configured!(MicrosoftAzureBuilder).with_container_name(bucket);
                let builder = options.iter().fold(builder, |builder, (key, value)| match &**key {
                    "endpoint" => builder.with_endpoint(value.clone()),
                    _ => builder.with_account(value),
                });
                Arc::new(builder.build()?)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(names: &[&str], value: &str) -> BTreeMap<String, String> {
        names.iter().map(|name| ((*name).to_owned(), value.to_owned())).collect()
    }

    fn settings(options: &[&str], file: &[&str], environment: &[&str]) -> Settings {
        let location = (Provider::Aws, "bucket".to_owned(), pairs(options, "url"));
        Settings::new(location, pairs(file, "file"), pairs(environment, "environment").into_iter())
    }

    #[test]
    fn only_credentials_in_the_file_hide_the_environment() {
        let environment = ["aws_access_key_id", "aws_session_token", "aws_region"];
        for option in ["aws_region", "aws_sse_kms_key_id", "aws_sse_bucket_key_enabled"] {
            let variables = settings(&[], &[option], &environment).variables;
            assert_eq!(variables["aws_access_key_id"], "environment");
            assert_eq!(variables[option], "file");
        }
        for key in ["aws_access_key_id", "aws_web_identity_token_file", "aws_skip_signature"] {
            assert_eq!(settings(&[], &[key], &environment).variables, pairs(&[key], "file"));
        }
    }

    #[test]
    fn the_endpoint_in_the_url_is_final() {
        let other = ["aws_endpoint_url_s3"];
        assert!(settings(&["endpoint"], &other, &other).variables.is_empty());
        assert_eq!(settings(&[], &[], &other).variables.len(), 1);
    }

    #[test]
    fn misspelled_names_in_the_file_are_noted() {
        let file = ["aws_region", "aws_regoin", "output"];
        assert_eq!(settings(&[], &file, &["aws_profile"]).unknown, ["aws_regoin"]);
    }
}
