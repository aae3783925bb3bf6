#include "statemachine/batch/packed_batch.h"

#include <lz4.h>
#include <zstd.h>

#include <algorithm>
#include <cstring>

#include "dataplane/hash.h"

namespace annulus::statemachine {

namespace {

/// One batch in so many is looked at anew, for what is written changes: its first bytes, so that
/// those that do not compress cost next to nothing.
constexpr std::uint32_t kSampledEvery = 32;
constexpr std::size_t kSampleBytes = 8'192;
/// What may be left of a packed batch, in hundredths.
constexpr std::size_t kLeftMost = 85;
/// zstd takes twice as long as lz4: it has to save another quarter of the bytes.
constexpr std::size_t kZstdSavesMore = 25;
constexpr int kZstdLevel = 1;
constexpr std::size_t kHeads = sizeof(BatchHeader) + sizeof(PackedHead);

}  // namespace

BatchPacker::BatchPacker(std::uint32_t bytes_least)
    : bytes_least_(std::max<std::uint32_t>(bytes_least, 2 * kHeads)),
      zstd_context_(ZSTD_createCCtx()),
      packed_(new std::byte[kUnpackedBytesMax]) {
  CHECK(zstd_context_ != nullptr);
}
BatchPacker::~BatchPacker() { ZSTD_freeCCtx(zstd_context_); }

/// Into packed_. 0: it takes more than `room`.
std::uint32_t BatchPacker::compress(Codec codec, std::span<const std::byte> bytes,
                                    std::size_t room) {
  if (codec == Codec::kLz4) {
    return static_cast<std::uint32_t>(LZ4_compress_default(
        reinterpret_cast<const char*>(bytes.data()), reinterpret_cast<char*>(packed_.get()),
        static_cast<int>(bytes.size()), static_cast<int>(room)));
  }
  const std::size_t packed =
      ZSTD_compressCCtx(zstd_context_, packed_.get(), room, bytes.data(), bytes.size(), kZstdLevel);
  return ZSTD_isError(packed) != 0 ? 0 : static_cast<std::uint32_t>(packed);
}

void BatchPacker::choose(std::span<const std::byte> sample) {
  const std::size_t room = sample.size() * kLeftMost / 100;
  const std::uint32_t lz4 = compress(Codec::kLz4, sample, room);
  const std::size_t more = sample.size() * kZstdSavesMore / 100;
  const std::size_t zstd_room = lz4 == 0 ? room : lz4 - std::min<std::size_t>(lz4, more);
  codec_ = compress(Codec::kZstd, sample, zstd_room) != 0 ? Codec::kZstd
           : lz4 != 0                                     ? Codec::kLz4
                                                          : Codec::kNone;
}

std::uint32_t BatchPacker::pack(std::span<std::byte> batch) {
  const std::span commands = batch.subspan(sizeof(BatchHeader));
  const auto whole = static_cast<std::uint32_t>(batch.size());
  if (whole < bytes_least_ || commands.size() > kUnpackedBytesMax) return whole;
  if (batches_++ % kSampledEvery == 0) {
    choose(commands.first(std::min(commands.size(), kSampleBytes)));
  }
  if (codec_ == Codec::kNone) return whole;
  const std::uint32_t packed =
      compress(codec_, commands, commands.size() * kLeftMost / 100 - sizeof(PackedHead));
  if (packed == 0) {
    codec_ = Codec::kNone;
    return whole;
  }
  const PackedHead head{.bytes = static_cast<std::uint32_t>(commands.size()),
                        .codec = static_cast<std::uint8_t>(codec_),
                        .zero = {},
                        .hash = dataplane::hash_bytes(commands)};
  u16le& version = reinterpret_cast<BatchHeader*>(batch.data())->version;
  version = version == kBatchVersion ? kPackedBatchVersion : kPackedIndexedBatchVersion;
  std::memcpy(commands.data(), &head, sizeof head);
  std::memcpy(commands.data() + sizeof head, packed_.get(), packed);
  return static_cast<std::uint32_t>(kHeads) + packed;
}

BatchUnpacker::BatchUnpacker(std::uint32_t batches)
    : zstd_context_(ZSTD_createDCtx()),
      pool_(batches, static_cast<std::uint32_t>(sizeof(BatchHeader)) + kUnpackedBytesMax) {
  CHECK(zstd_context_ != nullptr);
}
BatchUnpacker::~BatchUnpacker() { ZSTD_freeDCtx(zstd_context_); }

dataplane::Slice BatchUnpacker::unpack(std::span<const std::byte> batch) {
  if (batch.size() < kHeads) return {};
  const auto& head = *reinterpret_cast<const PackedHead*>(batch.data() + sizeof(BatchHeader));
  const std::span packed = batch.subspan(kHeads);
  const std::uint32_t bytes = head.bytes;
  if (bytes == 0 || bytes > kUnpackedBytesMax || packed.size() > kUnpackedBytesMax ||
      head.zero != decltype(head.zero){}) {
    return {};
  }
  dataplane::Slice whole = pool_.allocate();
  CHECK(whole && "more batches are in use than were said to be");
  std::byte* const commands = whole.mutable_data() + sizeof(BatchHeader);
  bool good = false;
  switch (static_cast<Codec>(head.codec)) {
    case Codec::kNone:
      break;
    case Codec::kLz4:
      good = LZ4_decompress_safe(reinterpret_cast<const char*>(packed.data()),
                                 reinterpret_cast<char*>(commands), static_cast<int>(packed.size()),
                                 static_cast<int>(bytes)) == static_cast<int>(bytes);
      break;
    case Codec::kZstd:
      good = ZSTD_decompressDCtx(zstd_context_, commands, bytes, packed.data(), packed.size()) ==
             bytes;
      break;
  }
  if (!good || dataplane::hash_bytes({commands, bytes}) != head.hash) return {};
  std::memcpy(whole.mutable_data(), batch.data(), sizeof(BatchHeader));
  u16le& version = reinterpret_cast<BatchHeader*>(whole.mutable_data())->version;
  version = version == kPackedBatchVersion ? kBatchVersion : kIndexedBatchVersion;
  whole.truncate(static_cast<std::uint32_t>(sizeof(BatchHeader)) + bytes);
  return whole;
}

}  // namespace annulus::statemachine
