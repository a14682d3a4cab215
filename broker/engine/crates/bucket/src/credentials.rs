//! Reads the credentials file. Errors name a line, but never its content.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

const MAX_FILE_KIB: u64 = 64;

/// Settings by their lower-case environment variable names.
pub(crate) type Credentials = BTreeMap<String, String>;

/// Returns no credentials if the file does not exist.
pub(crate) fn read(path: &Path) -> Result<Credentials, String> {
    let parsed = match headrace_env::read_text(path, MAX_FILE_KIB) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Credentials::new()),
        Err(error) => Err(error.to_string()),
        Ok(text) => parse(&text),
    };
    parsed.map_err(|why| format!("cannot read the credentials in {}: {why}", path.display()))
}

/// Accepts `NAME=value` lines, an AWS credentials file with one profile, or a Google key file.
fn parse(text: &str) -> Result<Credentials, String> {
    if text.trim_start().starts_with('{') {
        return Ok([("google_service_account_key".to_owned(), text.to_owned())].into());
    }
    let mut credentials = Credentials::new();
    for (number, line) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';', '[']) {
            continue;
        }
        let setting = line.strip_prefix("export ").unwrap_or(line).split_once('=');
        let (name, value) = setting.ok_or(format!("line {number} is not NAME=value"))?;
        let name = name.trim().to_ascii_lowercase();
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
        if value.chars().any(char::is_control) || !value.is_ascii() {
            return Err(format!("the value in line {number} has a character that is not ASCII"));
        }
        if credentials.insert(name, value).is_some() {
            return Err(format!("line {number} repeats a name; keep only one profile"));
        }
    }
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_from_different_tools_give_the_same_credentials() {
        let plain = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b==\n";
        let profile =
            "\u{feff}[default]\r\naws_access_key_id = id\r\naws_secret_access_key = a/b==";
        let shell = "# keys\nexport AWS_ACCESS_KEY_ID=\"id\"\nexport AWS_SECRET_ACCESS_KEY='a/b=='";
        let utf16: Vec<u8> = profile.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let expected = parse(plain).unwrap();
        assert_eq!(expected["aws_secret_access_key"], "a/b==");
        let file = tempfile::NamedTempFile::new().unwrap();
        for data in [profile.as_bytes(), shell.as_bytes(), &utf16] {
            std::fs::write(&file, data).unwrap();
            assert_eq!(read(file.path()).unwrap(), expected);
        }
    }

    #[test]
    fn errors_do_not_quote_the_file() {
        for text in ["SECRET", "a=SECRET\na=SECRET", "a=SECRET\u{a0}x"] {
            assert!(!parse(text).unwrap_err().contains("SECRET"));
        }
    }
}
