// A file or device of fixed size, in blocks: the one thing of storage that the simulator replaces.
// What lies in the blocks, and what is made of damaged ones, is for those who use it. One core.
#pragma once

#include <sys/uio.h>

#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <span>
#include <string>

#include "dataplane/result.h"

namespace annulus::dataplane {
class Registry;
class WaitSet;
}  // namespace annulus::dataplane

namespace annulus::recovery {

/// What is written as a whole or found torn; also the alignment of every transfer. A multiple of
/// the sectors of every disk in use, so that writing one block never rewrites part of another.
constexpr std::uint32_t kBlockBytes = 4'096;

/// Memory for whole blocks, aligned to them: what is read into it need not be copied.
struct FreeMemory {
  void operator()(std::byte* memory) const { std::free(memory); }
};
using Aligned = std::unique_ptr<std::byte, FreeMemory>;
inline Aligned aligned(std::size_t bytes) {
  return Aligned(static_cast<std::byte*>(std::aligned_alloc(kBlockBytes, bytes)));
}

/// One read or write under way. Offset and length are multiples of kBlockBytes; `data` lies in the
/// memory that was attached.
struct Transfer {
  bool write = false;
  std::uint32_t token = 0;
  std::uint64_t offset = 0;
  std::byte* data = nullptr;
  std::uint32_t bytes = 0;
  /// If there are any, a write takes its bytes from these instead of from `data`. Each consists of
  /// whole, aligned blocks in any memory. The list stays valid until the write is done.
  std::span<const iovec> parts = {};
  /// A hint that the write should be made durable by itself, without waiting for a shared sync.
  bool writes_through = false;
};
struct TransferDone {
  std::uint32_t token = 0;
  std::int64_t result = 0;  // bytes moved, or the negative errno
};

class Disk {
 public:
  virtual ~Disk() = default;
  virtual std::uint64_t bytes() const = 0;
  /// For messages: the file's path.
  virtual const std::string& name() const = 0;

  /// False while a restart would not find what was written: see recovery/watched_disk.h.
  virtual bool in_place() const { return true; }
  virtual void add_counters(dataplane::Registry&, const std::string& /*node*/) {}

  /// How long a file that grows is now, and otherwise 0. It blocks, so it is for a start.
  virtual std::uint64_t length() const { return 0; }
  /// Says that nothing from `bytes` on is needed, except for what is written from now on. A file
  /// that grows gives that space back. Unless it is watched, the call blocks meanwhile.
  virtual void shorten(std::uint64_t /*bytes*/) {}

  /// Another way to the same blocks, for the core of another stage.
  virtual Result<std::unique_ptr<Disk>> again() const = 0;

  // These block, so they are for a start and for recovery from damage. What write() wrote is
  // durable, and with it all written before.
  virtual Status read(std::uint64_t offset, std::span<std::byte> into) = 0;
  virtual Status write(std::uint64_t offset, std::span<const std::byte> from) = 0;

  /// The memory of all transfers; once, before the first. Aligned to kBlockBytes. If it is empty,
  /// transfers may use any memory that is so aligned.
  virtual Status attach(std::span<std::byte> memory) = 0;
  /// Begins a transfer with the next submit(). A write that is done is durable; several may be done
  /// in any order. At most kTransfersMax are under way.
  virtual void start(const Transfer& transfer) = 0;
  virtual void submit() = 0;  // also what makes writes durable: call it after done(), too
  /// Those that are done since the last call, as many as fit: into room for kTransfersMax, all.
  virtual std::uint32_t done(std::span<TransferDone> into) = 0;
  /// Makes the set readable whenever done() has work. Returns false if the disk can only be polled.
  /// Call it after attach().
  virtual bool wake_through(const std::shared_ptr<dataplane::WaitSet>& /*waits*/) { return false; }

  static constexpr std::uint32_t kTransfersMax = 64;
};

}  // namespace annulus::recovery
