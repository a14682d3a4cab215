//! Parses a bucket's URL. Errors never quote it, because it may contain a secret by mistake.

use std::collections::BTreeMap;
use std::path::PathBuf;

use url::Url;

const EXPECTED: &str = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
    file:///PATH or an absolute path";
const NO_SECRETS: &str = "the URL must not contain credentials; put them in each node's storage \
    credentials file";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    Aws,
    Google,
    Azure,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    Cloud { provider: Provider, bucket: String, prefix: String, options: BTreeMap<String, String> },
}

/// Returns the canonical spelling of a URL or an absolute path.
///
/// # Errors
/// A message for the operator.
pub fn normalize_url(text: &str) -> Result<String, String> {
    Ok(match Location::parse(text)? {
        Location::Directory(path) => Url::from_file_path(path).map_err(|()| EXPECTED)?.into(),
        Location::Cloud { provider, bucket, prefix, options } => {
            let scheme = match provider {
                Provider::Aws => "s3",
                Provider::Google => "gs",
                Provider::Azure => "az",
            };
            let options: Vec<_> = options.iter().map(|(key, v)| format!("{key}={v}")).collect();
            let path = format!("{scheme}://{bucket}/{prefix}");
            let url = format!("{}?{}", path.trim_end_matches('/'), options.join("&"));
            url.trim_end_matches('?').to_owned()
        }
    })
}

/// Refuses a URL whose requests would not name its bucket. Only new buckets are checked, because a
/// cluster that has written to such a URL must still find its objects.
///
/// # Errors
/// A message for the operator.
pub fn check_new_url(text: &str) -> Result<(), String> {
    let Location::Cloud { bucket, options, .. } = Location::parse(text)? else { return Ok(()) };
    let is_virtual = options.get("url_style").is_some_and(|style| style == "virtual");
    let names_bucket = |endpoint: &String| {
        let host = Url::parse(endpoint).ok().and_then(|url| url.domain().map(str::to_owned));
        host.is_some_and(|host| format!("{host}.").starts_with(&format!("{bucket}.")))
            || endpoint.ends_with(&format!("/{bucket}"))
    };
    match is_virtual && !options.get("endpoint").is_none_or(names_bucket) {
        true => Err(format!(
            "with url_style=virtual, the endpoint must name the bucket, as in https://{bucket}.HOST"
        )),
        false => Ok(()),
    }
}

fn is_plain(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || "._-=".contains(c))
}

impl Location {
    pub(crate) fn parse(text: &str) -> Result<Location, String> {
        let text = text.trim();
        let url = match text.starts_with('/') {
            true => Url::from_file_path(text).ok(),
            false => Url::parse(text).ok(),
        };
        let url = url.ok_or_else(|| format!("invalid storage URL: {EXPECTED}"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(NO_SECRETS.to_owned());
        }
        let (provider, allowed): (_, &[&str]) = match url.scheme() {
            "s3" | "s3a" => (Provider::Aws, &["endpoint", "region", "url_style"]),
            "gs" | "gcs" => (Provider::Google, &["endpoint"]),
            "az" | "azure" => (Provider::Azure, &["account", "endpoint"]),
            "file" => {
                let path = url.to_file_path().ok().filter(|_| url.query().is_none());
                let path =
                    path.ok_or("a file URL has three slashes and no options: file:///PATH")?;
                return Ok(Location::Directory(path.components().collect()));
            }
            "http" | "https" => {
                return Err(
                    "for a store with an S3 API, use s3://BUCKET/PREFIX?endpoint=URL".into()
                );
            }
            _ => return Err(format!("unsupported storage URL: {EXPECTED}")),
        };
        let bucket = url.host_str().unwrap_or_default().to_owned();
        let parts: Vec<_> = url.path().split('/').filter(|part| !part.is_empty()).collect();
        if bucket.is_empty() || url.port().is_some() || url.fragment().is_some() {
            return Err(format!("the storage URL does not start with a bucket name: {EXPECTED}"));
        }
        if !is_plain(&bucket) || !parts.iter().all(|part| is_plain(part)) {
            return Err(
                "a bucket name and prefix can contain only letters, digits and ._-=/".into()
            );
        }
        let option = |(key, value): (std::borrow::Cow<str>, std::borrow::Cow<str>)| {
            let key = key.to_ascii_lowercase();
            match allowed.contains(&&*key) {
                true => Ok((key.clone(), check_option(&key, &value)?)),
                false => Err(format!("the options are {}; {NO_SECRETS}", allowed.join(", "))),
            }
        };
        let options = url.query_pairs().map(option).collect::<Result<_, String>>()?;
        Ok(Location::Cloud { provider, bucket, prefix: parts.join("/"), options })
    }
}

fn check_option(key: &str, value: &str) -> Result<String, String> {
    let value = value.trim();
    match key {
        "endpoint" => {
            let url = Url::parse(value).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.ok_or("the endpoint must start with https:// or http://")?;
            match url.username().is_empty() && url.password().is_none() && url.query().is_none() {
                true => Ok(url.as_str().trim_end_matches('/').to_owned()),
                false => Err(NO_SECRETS.to_owned()),
            }
        }
        "url_style" if !matches!(value, "path" | "virtual") => {
            Err("url_style must be path or virtual".to_owned())
        }
        _ if value.is_empty() || !is_plain(value) => Err(format!("invalid value for {key}")),
        _ => Ok(value.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_location_are_equal() {
        for (spellings, canonical) in [
            (&[" S3://acme//prod/ ", "s3a://acme/prod?"][..], "s3://acme/prod"),
            (&["/mnt/a b/", "file:///mnt/a%20b"], "file:///mnt/a%20b"),
            (
                &["s3://b?Region=auto&endpoint=http%3A%2F%2F127.0.0.1%3A9000%2F"],
                "s3://b?endpoint=http://127.0.0.1:9000&region=auto",
            ),
        ] {
            for spelling in spellings.iter().chain([&canonical]) {
                assert_eq!(normalize_url(spelling).as_deref(), Ok(canonical));
            }
        }
    }

    #[test]
    fn a_virtual_host_must_name_the_bucket() {
        let check = |option| check_new_url(&format!("s3://acme/prod?url_style=virtual&{option}"));
        assert!(check("region=eu-central-1").is_ok());
        assert!(check("endpoint=https://acme.store.example:9000").is_ok());
        assert!(check("endpoint=https://acme-store.example").is_err());
        assert!(check("endpoint=http://127.0.0.1:9000").is_err());
    }

    #[test]
    fn secrets_are_refused_without_being_repeated() {
        for url in [
            "s3://key:SECRET@bucket",
            "s3://key:SECRET/x@bucket",
            "s3://bucket?secret_access_key=SECRET",
            "s3://bucket?endpoint=http://key:SECRET@127.0.0.1",
            "az://container?sig=SECRET",
            "file://SECRET/path",
            "SECRET",
        ] {
            assert!(!normalize_url(url).unwrap_err().contains("SECRET"), "{url}");
        }
    }
}
