//! The RocksDB options of the store, its column families and its full scans.

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, InfoLogger, LogLevel,
    ReadOptions,
};

use super::META;
use crate::Options;

/// Write buffers a column family may fill while others are flushed.
const WRITE_BUFFERS_MAX: i32 = 3;
const BLOCK_BYTES: usize = 16 << 10;
const FILE_BYTES: u64 = 16 << 20;
const LEVEL_BASE_BYTES: u64 = 64 << 20;
/// Table files kept open: each costs a descriptor and a little memory.
const OPEN_FILES_MAX: i32 = 256;
/// Flushes and compactions sync as they go, so that the log's syncs do not
/// wait behind a burst.
const SYNC_BYTES: u64 = 1 << 20;
const READ_AHEAD_BYTES: usize = 256 << 10;
/// A file in which half of so many neighbouring keys are deletions is compacted
/// soon: a queue's consumed front must not be skipped key by key.
const DELETION_WINDOW: usize = 4096;
/// RocksDB's default limits, at which writes wait for a compaction.
const LEVEL_0_TABLES_MAX: i32 = 36;
const PENDING_COMPACTION_BYTES_MAX: usize = 256 << 30;

/// Replaces RocksDB's file `LOG`, which it would keep writing after the directory or its lock is lost. Its errors
/// also reach the callers, which report them.
fn logger() -> InfoLogger {
    InfoLogger::new_callback_logger(LogLevel::Warn, |level, line| {
        if !matches!(level, LogLevel::Header) {
            tracing::debug!("RocksDB: {}", replicamq_log::shown(line));
        }
    })
}

/// For whoever reads everything once, and wants it checked.
pub(super) fn unkept() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_verify_checksums(true);
    options.set_readahead_size(READ_AHEAD_BYTES);
    options
}

pub(super) fn settings() -> rocksdb::Options {
    let mut options = rocksdb::Options::default();
    options.set_atomic_flush(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(2);
    options.set_max_open_files(OPEN_FILES_MAX);
    options.set_table_cache_num_shard_bits(2);
    options.set_skip_stats_update_on_db_open(true);
    options.set_bytes_per_sync(SYNC_BYTES);
    options.set_compaction_readahead_size(READ_AHEAD_BYTES);
    options.set_info_logger(logger());
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_manifest_file_size(4 << 20);
    options.set_manifest_preallocation_size(64 << 10);
    options
}

pub(super) fn families(options: &Options, is_paused: bool) -> Vec<ColumnFamilyDescriptor> {
    let cache = Cache::new_lru_cache(options.block_cache_bytes);
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&cache);
    blocks.set_block_size(BLOCK_BYTES);
    blocks.set_cache_index_and_filter_blocks(true);
    let family = |write_buffer_bytes: usize| {
        let mut family = rocksdb::Options::default();
        family.set_block_based_table_factory(&blocks);
        family.set_disable_auto_compactions(is_paused);
        family.set_compression_type(DBCompressionType::Lz4);
        family.set_write_buffer_size(write_buffer_bytes);
        family.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
        // No slowdown precedes a stop. RocksDB's rate limiter charges every attempt of `write_when_possible`, also a
        // refused one, so a large batch would never be admitted. More than three write buffers cause slowdowns too.
        family.set_level_zero_slowdown_writes_trigger(LEVEL_0_TABLES_MAX);
        family.set_level_zero_stop_writes_trigger(LEVEL_0_TABLES_MAX);
        family.set_soft_pending_compaction_bytes_limit(PENDING_COMPACTION_BYTES_MAX);
        family.set_hard_pending_compaction_bytes_limit(PENDING_COMPACTION_BYTES_MAX);
        family.set_target_file_size_base(FILE_BYTES);
        family.set_max_bytes_for_level_base(LEVEL_BASE_BYTES);
        if let Some(budget) = options.budget {
            family.set_target_file_size_base(budget.table_bytes());
            family.set_max_bytes_for_level_base(budget.level_base_bytes());
            // RocksDB widens a compaction to twice this size.
            family.set_max_compaction_bytes(budget.compaction_bytes() / 2);
        }
        family.add_compact_on_deletion_collector_factory(DELETION_WINDOW, DELETION_WINDOW / 2, 0.5);
        family
    };
    vec![
        ColumnFamilyDescriptor::new(
            rocksdb::DEFAULT_COLUMN_FAMILY_NAME,
            family(options.write_buffer_bytes),
        ),
        ColumnFamilyDescriptor::new(META, family(options.write_buffer_bytes)),
    ]
}
