// Batches whose commands are compressed: the client's part, which packs where that pays, and the
// replica's, which reads them. All replicas come to the same verdict on the same bytes.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>

#include "dataplane/buffer.h"
#include "statemachine/batch/batch_index.h"

struct ZSTD_CCtx_s;
struct ZSTD_DCtx_s;

namespace annulus::statemachine {

enum class Codec : std::uint8_t { kNone = 0, kLz4 = 1, kZstd = 2 };

/// A packed batch has the version after that of the batch that it was made from. A PackedHead
/// follows its header, and then everything else of that batch, compressed.
constexpr std::uint16_t kPackedBatchVersion = kBatchVersion + 1;
constexpr std::uint16_t kPackedIndexedBatchVersion = kIndexedBatchVersion + 1;
struct PackedHead {
  u32le bytes;  // of the commands; at most kUnpackedBytesMax
  std::uint8_t codec;
  std::array<std::uint8_t, 3> zero;
  u64le hash;  // of the commands: no other outcome of decompression counts
};
static_assert(sizeof(PackedHead) == 16);
/// No value is larger in any configuration.
constexpr std::uint32_t kUnpackedBytesMax = 1u << 20;

/// Belongs to one core.
class BatchPacker {
 public:
  /// Batches of fewer than `bytes_least` stay as they are.
  explicit BatchPacker(std::uint32_t bytes_least);
  ~BatchPacker();
  BatchPacker(const BatchPacker&) = delete;
  BatchPacker& operator=(const BatchPacker&) = delete;
  /// Packs a whole batch in place, if that makes it clearly smaller. Returns its bytes.
  std::uint32_t pack(std::span<std::byte> batch);

 private:
  std::uint32_t compress(Codec codec, std::span<const std::byte> bytes, std::size_t room);
  void choose(std::span<const std::byte> sample);

  const std::uint32_t bytes_least_;
  std::uint32_t batches_ = 0;
  Codec codec_ = Codec::kNone;  // until the next sample
  ZSTD_CCtx_s* const zstd_context_;
  const std::unique_ptr<std::byte[]> packed_;
};

class BatchUnpacker {
 public:
  /// `batches`: unpacked ones in use at a time.
  explicit BatchUnpacker(std::uint32_t batches);
  ~BatchUnpacker();
  BatchUnpacker(const BatchUnpacker&) = delete;
  BatchUnpacker& operator=(const BatchUnpacker&) = delete;

  static bool packed(std::span<const std::byte> batch) {
    if (batch.size() < sizeof(BatchHeader)) return false;
    const std::uint16_t version = reinterpret_cast<const BatchHeader*>(batch.data())->version;
    return version == kPackedBatchVersion || version == kPackedIndexedBatchVersion;
  }
  /// The batch as it was before it was packed. Empty: its codec is unknown, it has more than
  /// kUnpackedBytesMax, or is not what it says.
  dataplane::Slice unpack(std::span<const std::byte> batch);

 private:
  ZSTD_DCtx_s* const zstd_context_;
  dataplane::BufferPool pool_;
};

}  // namespace annulus::statemachine
