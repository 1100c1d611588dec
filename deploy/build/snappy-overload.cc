// conda-forge's RocksDB calls this overload, which the Snappy in librocksdb-sys lacks. See deploy/with-rocksdb.
#include "snappy/snappy.h"

namespace snappy {
size_t Compress(Source* source, Sink* sink) { return Compress(source, sink, CompressionOptions()); }
}
