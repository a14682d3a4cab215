//! Validates produced batches and converts them to the topic's format.
//!
//! The header, checksum and framing of every record are checked. Compressed batches are streamed,
//! so their decompressed form is never held in memory. Keys and values are skipped.

use bytes::{Bytes, BytesMut};
use headrace_cluster::image::{TimestampType, TopicConfig};
use headrace_wire::batch::{self, BatchError, BatchHeader, HEADER_BYTES};
use headrace_wire::compression::{check_client_compatibility, Codec};
use headrace_wire::messages::produce::BatchIndexAndErrorMessage;
use headrace_wire::records::recompress;
use headrace_wire::scan::Scan;
use headrace_wire::{DecodeError, ErrorCode, Str};

use crate::error::ApiError;

/// The first Produce version that supports zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
const NO_TIMESTAMP: i64 = -1;
/// Limits per-record errors, since a small batch can expand to millions of records.
const MAX_RECORD_ERRORS: usize = 1_000;

/// A valid batch in the topic's format.
pub(super) struct ValidatedBatch {
    pub header: BatchHeader,
    pub batch: Bytes,
}

/// A batch error with per-record errors (KIP-467).
pub(super) struct BatchRejection {
    pub error: ApiError,
    pub records: Vec<BatchIndexAndErrorMessage>,
    /// The batch reached log validation, so the response includes the log start offset.
    pub by_log: bool,
}

impl<R: Into<ApiError>> From<R> for BatchRejection {
    fn from(error: R) -> Self {
        BatchRejection { error: error.into(), records: Vec::new(), by_log: false }
    }
}

impl BatchRejection {
    /// Creates a rejection from log validation.
    pub fn by_log(error: impl Into<ApiError>) -> Self {
        BatchRejection { by_log: true, ..BatchRejection::from(error) }
    }
}

/// The destination of a batch.
#[derive(Clone, Copy)]
pub(super) struct AppendTarget<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub config: &'a TopicConfig,
}

fn invalid(reason: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRecord, reason)
}

fn too_large(size: usize, config: &TopicConfig) -> ApiError {
    let limit = config.max_message_bytes;
    let reason = format!("the batch has {size} bytes, max.message.bytes is {limit}");
    ApiError::new(ErrorCode::MessageTooLarge, reason)
}

/// Parses a partition's data, which must be exactly one v2 batch with a codec that this request
/// version supports.
pub(super) fn parse_single_batch(data: &[u8], version: i16) -> Result<BatchHeader, ApiError> {
    if data.is_empty() {
        return Err(invalid("expected exactly one batch per partition, got none"));
    }
    let header = BatchHeader::parse(data).map_err(header_error)?;
    if header.size_bytes != data.len() {
        return Err(invalid("expected exactly one batch per partition"));
    }
    if header.compression() == Codec::Zstd.id() && version < ZSTD_SINCE {
        let reason = "zstd requires Produce version 7 or later";
        return Err(ApiError::new(ErrorCode::UnsupportedCompressionType, reason));
    }
    Ok(header)
}

/// Validates a batch against the topic configuration, recompresses it if necessary, and corrects
/// its maximum timestamp.
pub(super) fn check(
    header: BatchHeader,
    batch: Bytes,
    target: AppendTarget<'_>,
    now_ms: i64,
) -> Result<ValidatedBatch, BatchRejection> {
    check_header(&header, &batch, target.config).map_err(BatchRejection::by_log)?;
    // As in Apache Kafka, the topic determines the timestamp type, not the producer.
    let (claims_append_time, header) = (header.is_log_append_time(), header.with_create_time());
    let max_timestamp_ms = check_records(&header, &batch, target, (now_ms, claims_append_time))?;
    let (config, mut batch) = (target.config, batch);
    if let Some(compression) = config.compression.filter(|c| c.codec.id() != header.compression()) {
        let limit = config.max_message_bytes as usize;
        batch = recompress(&header, &batch, compression, limit)
            .map_err(|e| BatchRejection::by_log(decode_error(&e)))?;
    }
    if max_timestamp_ms != header.max_timestamp_ms || claims_append_time {
        let mut bytes = batch.try_into_mut().unwrap_or_else(|b| BytesMut::from(&b[..]));
        batch::set_create_time(&mut bytes, max_timestamp_ms);
        batch = bytes.freeze();
    }
    let header = BatchHeader::parse(&batch).map_err(header_error)?;
    Ok(ValidatedBatch { header, batch })
}

fn check_header(header: &BatchHeader, data: &[u8], config: &TopicConfig) -> Result<(), ApiError> {
    if data.len() > config.max_message_bytes as usize {
        return Err(too_large(data.len(), config));
    }
    header.verify_crc(data).map_err(header_error)?;
    if header.base_offset != 0 {
        return Err(invalid("the base offset of a produced batch must be 0"));
    }
    if header.is_control() {
        return Err(invalid("clients may not write control batches"));
    }
    if header.is_transactional() && header.producer_id < 0 {
        return Err(invalid("a transactional batch requires a producer ID"));
    }
    if Codec::from_id(header.compression()).is_none() {
        let reason = "unknown compression type";
        return Err(ApiError::new(ErrorCode::UnknownServerError, reason));
    }
    if header.record_count <= 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(invalid("the number of records does not match the offsets"));
    }
    let idempotent = header.producer_id >= 0;
    if idempotent && header.base_sequence < 0 {
        return Err(invalid("an idempotent batch needs a sequence number"));
    }
    if idempotent && header.producer_epoch < 0 {
        let reason = "an idempotent batch needs a producer epoch";
        return Err(ApiError::new(ErrorCode::InvalidProducerEpoch, reason));
    }
    Ok(())
}

/// Checks each record's framing, offset, timestamp and, for compacted topics, key. Returns the
/// maximum timestamp.
fn check_records(
    header: &BatchHeader,
    batch: &[u8],
    target: AppendTarget<'_>,
    (now_ms, claims_append_time): (i64, bool),
) -> Result<i64, BatchRejection> {
    let config = target.config;
    let earliest = now_ms.saturating_sub(config.timestamp_before_max_ms);
    let latest = now_ms.saturating_add(config.timestamp_after_max_ms);
    let uses_append_time = config.timestamp_type == TimestampType::LogAppendTime;
    let in_range = |time| {
        // KIP-937. Timestamps that the leader overwrites are not checked.
        uses_append_time || time == NO_TIMESTAMP || (earliest..=latest).contains(&time)
    };
    let mut errors = RecordErrors::default();
    let mut max_timestamp_ms = NO_TIMESTAMP;
    let decode_error = |error| BatchRejection::by_log(decode_error(&error));
    // `check_header` has validated the codec.
    let codec = Codec::from_id(header.compression()).unwrap_or(Codec::None);
    check_client_compatibility(codec, &batch[HEADER_BYTES..]).map_err(decode_error)?;
    let scan = Scan::new(*header, batch).map_err(decode_error)?;
    for (index, head) in (0..).zip(scan) {
        let head = head.map_err(decode_error)?;
        if head.offset != i64::from(index) {
            let reason = "record offsets must be consecutive and start at 0";
            return Err(BatchRejection::by_log(invalid(reason)));
        }
        let time = head.timestamp_ms;
        max_timestamp_ms = max_timestamp_ms.max(time);
        if config.cleanup_policy.compact && !head.has_key {
            let partition = format!("{}-{}", target.topic, target.partition);
            errors.add(index, ErrorCode::InvalidRecord, || {
                format!(
                    "Compacted topic cannot accept message without key in partition {partition}."
                )
            });
        } else if claims_append_time && (uses_append_time || time == NO_TIMESTAMP) {
            errors.add(index, ErrorCode::InvalidTimestamp, || {
                "producers must not set the timestamp type to LogAppendTime".to_owned()
            });
        } else if !in_range(time) {
            errors.add(index, ErrorCode::InvalidTimestamp, || {
                format!("timestamp {time} is outside the range [{earliest}, {latest}]")
            });
        }
    }
    errors.into_result().map(|()| max_timestamp_ms)
}

#[derive(Default)]
struct RecordErrors {
    count: usize,
    reported: Vec<BatchIndexAndErrorMessage>,
    code: Option<ErrorCode>,
}

impl RecordErrors {
    fn add(&mut self, index: i32, code: ErrorCode, reason: impl FnOnce() -> String) {
        self.count += 1;
        // As in Apache Kafka, INVALID_TIMESTAMP takes precedence over other errors.
        if self.code != Some(ErrorCode::InvalidTimestamp) {
            self.code = Some(code);
        }
        if self.reported.len() < MAX_RECORD_ERRORS {
            self.reported.push(BatchIndexAndErrorMessage {
                batch_index: index,
                batch_index_error_message: Some(Str::from(reason().as_str())),
            });
        }
    }

    fn into_result(self) -> Result<(), BatchRejection> {
        let Some(code) = self.code else { return Ok(()) };
        let first =
            self.reported.first().and_then(|error| error.batch_index_error_message.as_deref());
        let reason = format!("{} records were rejected: {}", self.count, first.unwrap_or_default());
        Err(BatchRejection {
            error: ApiError::new(code, reason),
            records: self.reported,
            by_log: true,
        })
    }
}

fn decode_error(error: &DecodeError) -> ApiError {
    let code = match error {
        // Producers respond by splitting the batch and retrying.
        DecodeError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        // Matches Apache Kafka, which has no specific code for this.
        DecodeError::Compression | DecodeError::Lz4Frame(_) => ErrorCode::UnknownServerError,
        _ => ErrorCode::InvalidRecord,
    };
    ApiError::new(code, error.to_string())
}

fn header_error(error: BatchError) -> ApiError {
    let code = match error {
        // An unknown magic byte means corruption, whereas v0 and v1 are merely unsupported.
        BatchError::Magic(magic) if !(0..=2).contains(&magic) => ErrorCode::CorruptMessage,
        BatchError::Crc { .. } | BatchError::Length(_) => ErrorCode::CorruptMessage,
        // As in Apache Kafka, a truncated batch is treated as a missing batch.
        BatchError::Magic(_) | BatchError::Inconsistent(_) | BatchError::Truncated { .. } => {
            ErrorCode::InvalidRecord
        }
    };
    ApiError::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use headrace_cluster::image::CleanupPolicy;
    use headrace_wire::batch::seal;
    use headrace_wire::compression::Compression;
    use headrace_wire::records::{read_all, BatchBuilder};

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    fn batch() -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.push(NOW, Some(b"k"), Some(b"value"), &[]);
        builder.push(NOW + 5, None, Some(b"w"), &[]);
        builder.build().expect("two records").to_vec()
    }

    fn validate(
        data: &[u8],
        version: i16,
        config: &TopicConfig,
        now_ms: i64,
    ) -> Result<ValidatedBatch, BatchRejection> {
        let target = AppendTarget { topic: "t", partition: 3, config };
        let header = parse_single_batch(data, version)?;
        check(header, Bytes::copy_from_slice(data), target, now_ms)
    }

    fn rejection(data: &[u8], config: &TopicConfig, now_ms: i64) -> BatchRejection {
        validate(data, 9, config, now_ms).map(|_| ()).expect_err("rejected")
    }

    fn code(data: &[u8]) -> ErrorCode {
        match validate(data, 9, &TopicConfig::default(), NOW) {
            Ok(_) => ErrorCode::None,
            Err(rejected) => rejected.error.code,
        }
    }

    fn compression_for(codec: Codec) -> Compression {
        Compression { codec, level: 3 }
    }

    fn compressed(codec: Codec) -> Vec<u8> {
        let plain = batch();
        let header = BatchHeader::parse(&plain).expect("valid");
        recompress(&header, &plain, compression_for(codec), 10_000).expect("small").to_vec()
    }

    /// Returns a batch with `bytes` written at `index` and the checksum recomputed.
    fn patched(index: usize, bytes: &[u8]) -> Vec<u8> {
        let mut changed = batch();
        changed[index..index + bytes.len()].copy_from_slice(bytes);
        seal(&mut changed);
        changed
    }

    /// Returns the first batch of producer 7.
    fn idempotent(epoch: i16) -> Vec<u8> {
        let (producer, first) = (7i64.to_be_bytes(), 0i32.to_be_bytes());
        patched(43, &[&producer[..], &epoch.to_be_bytes(), &first].concat())
    }

    #[test]
    fn valid_batch_is_accepted() {
        assert_eq!(code(&batch()), ErrorCode::None);
        assert_eq!(code(&idempotent(0)), ErrorCode::None);
    }

    #[test]
    fn each_defect_maps_to_its_error_code() {
        let mut flipped = batch();
        *flipped.last_mut().expect("bytes") ^= 1;
        let two = [batch(), batch()].concat();
        let half = &batch()[..70];
        let year_2100 = 4_102_444_800_000i64.to_be_bytes();
        // The second record's offset delta follows its one-byte length, attributes and timestamp.
        let offset_at = HEADER_BYTES + 1 + usize::from(batch()[HEADER_BYTES] / 2) + 3;
        for (name, data, expected) in [
            ("empty", &[][..], ErrorCode::InvalidRecord),
            ("flipped bit", &flipped, ErrorCode::CorruptMessage),
            ("truncated", half, ErrorCode::InvalidRecord),
            ("base offset 5", &patched(0, &5i64.to_be_bytes()), ErrorCode::InvalidRecord),
            ("two batches", &two, ErrorCode::InvalidRecord),
            ("magic 1", &patched(16, &[1]), ErrorCode::InvalidRecord),
            ("magic 3", &patched(16, &[3]), ErrorCode::CorruptMessage),
            ("control", &patched(21, &[0, 0x20]), ErrorCode::InvalidRecord),
            ("transactional", &patched(21, &[0, 0x10]), ErrorCode::InvalidRecord),
            ("compression 5", &patched(21, &[0, 5]), ErrorCode::UnknownServerError),
            ("no records", &patched(57, &[0; 4]), ErrorCode::InvalidRecord),
            ("wrong delta", &patched(23, &[0, 0, 0, 9]), ErrorCode::InvalidRecord),
            ("no sequence", &patched(43, &[0; 8]), ErrorCode::InvalidRecord),
            ("no epoch", &idempotent(-1), ErrorCode::InvalidProducerEpoch),
            ("invalid gzip", &patched(21, &[0, 1]), ErrorCode::UnknownServerError),
            ("bad record length", &patched(HEADER_BYTES, &[0x7e]), ErrorCode::InvalidRecord),
            ("duplicate offset", &patched(offset_at, &[0]), ErrorCode::InvalidRecord),
            ("year 2100", &patched(27, &year_2100), ErrorCode::InvalidTimestamp),
        ] {
            assert_eq!(code(data), expected, "{name}");
        }
    }

    #[test]
    fn truncated_batch_fails_before_log_validation() {
        let by_log = |data: &[u8]| rejection(data, &TopicConfig::default(), NOW).by_log;
        assert!(!by_log(&batch()[..70]));
        let far = 4_102_444_800_000i64.to_be_bytes();
        assert!(
            by_log(&patched(43, &[0; 8]))
                && by_log(&patched(21, &[0, 1]))
                && by_log(&patched(27, &far))
        );
    }

    #[test]
    fn inflated_record_count_is_rejected() {
        let mut many = patched(57, &1_000_000i32.to_be_bytes());
        many[23..27].copy_from_slice(&999_999i32.to_be_bytes());
        seal(&mut many);
        assert_eq!(code(&many), ErrorCode::InvalidRecord);
    }

    #[test]
    fn topic_size_and_timestamp_limits_are_enforced() {
        let small = TopicConfig { max_message_bytes: 70, ..TopicConfig::default() };
        let error = rejection(&batch(), &small, NOW).error;
        assert_eq!(error.code, ErrorCode::MessageTooLarge);
        assert!(error.message.expect("error message").contains("max.message.bytes is 70"));
        let fresh = TopicConfig { timestamp_before_max_ms: 1_000, ..TopicConfig::default() };
        for codec in [Codec::None, Codec::Lz4] {
            let rejected = rejection(&compressed(codec), &fresh, NOW + 1_003);
            assert_eq!(rejected.error.code, ErrorCode::InvalidTimestamp);
            let errors: Vec<_> = rejected.records.iter().map(|r| r.batch_index).collect();
            assert_eq!(errors, [0], "the second record is recent enough");
        }
        let append_time = TopicConfig { timestamp_type: TimestampType::LogAppendTime, ..fresh };
        assert!(validate(&batch(), 9, &append_time, NOW + 60_000).is_ok());
    }

    #[test]
    fn zstd_requires_produce_v7() {
        let (zstd, config) = (compressed(Codec::Zstd), TopicConfig::default());
        assert!(validate(&zstd, 7, &config, NOW).is_ok());
        let rejected = validate(&zstd, 6, &config, NOW).map(|_| ()).expect_err("old client");
        assert_eq!(rejected.error.code, ErrorCode::UnsupportedCompressionType);
    }

    #[test]
    fn compacted_topic_requires_keys() {
        let cleanup_policy = CleanupPolicy { delete: true, compact: true };
        let config = TopicConfig { cleanup_policy, ..TopicConfig::default() };
        for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let rejected = rejection(&compressed(codec), &config, NOW);
            assert_eq!(rejected.error.code, ErrorCode::InvalidRecord);
            let [errors] = &rejected.records[..] else { panic!("one has no key") };
            let reason = errors.batch_index_error_message.as_deref().expect("error message");
            assert!(errors.batch_index == 1 && reason.contains("without key in partition t-3"));
        }
    }

    #[test]
    fn batch_is_recompressed_with_topic_codec() {
        let records = read_all(batch().into()).expect("valid");
        for from in [Codec::None, Codec::Gzip, Codec::Zstd] {
            for target in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                let config = TopicConfig {
                    compression: Some(compression_for(target)),
                    ..TopicConfig::default()
                };
                let stored = validate(&compressed(from), 9, &config, NOW);
                let Ok(ValidatedBatch { header, batch }) = stored else {
                    panic!("{from:?} {target:?}")
                };
                header.verify_crc(&batch).expect("sealed");
                assert_eq!(header.compression(), target.id());
                assert_eq!(read_all(batch).as_ref(), Ok(&records));
            }
        }
        let plain = TopicConfig {
            compression: Some(compression_for(Codec::None)),
            max_message_bytes: 1_000,
            ..TopicConfig::default()
        };
        let mut builder = BatchBuilder::new();
        builder.push(NOW, None, Some(&[7; 5_000]), &[]);
        let large = builder.build().expect("one record");
        let header = BatchHeader::parse(&large).expect("valid");
        let small =
            recompress(&header, &large, compression_for(Codec::Zstd), 1_000).expect("zeros");
        let error = rejection(&small, &plain, NOW).error;
        assert_eq!(error.code, ErrorCode::MessageTooLarge);
    }

    #[test]
    fn max_timestamp_is_recomputed_from_records() {
        for codec in [Codec::None, Codec::Snappy] {
            let mut wrong_max = compressed(codec);
            batch::set_create_time(&mut wrong_max, NOW + 1_000_000_000);
            let stored = validate(&wrong_max, 9, &TopicConfig::default(), NOW);
            let Ok(ValidatedBatch { header, batch }) = stored else { panic!("rejected") };
            header.verify_crc(&batch).expect("sealed");
            assert_eq!(header.max_timestamp_ms, NOW + 5);
        }
    }

    #[test]
    fn producer_timestamp_type_is_ignored() {
        for codec in [Codec::None, Codec::Snappy] {
            let mut claims = compressed(codec);
            claims[22] |= 8;
            claims[35..43].copy_from_slice(&(NOW + 1_000_000_000).to_be_bytes());
            seal(&mut claims);
            let stored = validate(&claims, 9, &TopicConfig::default(), NOW);
            let Ok(ValidatedBatch { header, batch }) = stored else { panic!("rejected") };
            header.verify_crc(&batch).expect("sealed");
            assert!(!header.is_log_append_time());
            assert_eq!(header.max_timestamp_ms, NOW + 5);
        }
    }
}
