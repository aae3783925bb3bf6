#include "recovery/order_file.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstring>

#include "dataplane/defect.h"
#include "dataplane/hash.h"
#include "dataplane/mapping.h"

namespace annulus::recovery {

using consensus::Instance;
using statemachine::OrderRecord;

namespace {

/// What is lost with a crash is learned anew: a few thousand commands at full speed.
constexpr Nanos kWriteAfter = 20 * kMillisecond;
constexpr Nanos kLookAgain = kMillisecond;
constexpr std::uint64_t kRecordBytesMax = std::uint64_t{1} << 20;

std::uint64_t checksum_of(const OrderBlock& block) {
  const auto* const bytes = reinterpret_cast<const std::byte*>(&block);
  return dataplane::hash_bytes(
      {bytes + sizeof block.checksum, kBlockBytes - sizeof block.checksum});
}

bool sound(const OrderBlock& block) {
  return block.magic == kOrderMagic && block.used <= kOrderPayload &&
         block.checksum == checksum_of(block);
}

}  // namespace

OrderFile::OrderFile(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                     std::shared_ptr<const std::atomic<std::uint64_t>> held,
                     void (*tell)(const std::string& text))
    : disk_(std::move(disk)),
      identity_(identity),
      held_(std::move(held)),
      tell_(tell),
      waiting_(new std::byte[kWaitingBytes]) {
  memory_ = dataplane::map_memory(std::size_t{kWriteBlocks} * kBlockBytes);
}

OrderFile::~OrderFile() {
  disk_.reset();  // which still has transfers from the memory
  munmap(memory_, std::size_t{kWriteBlocks} * kBlockBytes);
}

Result<std::unique_ptr<OrderFile>> OrderFile::open(
    std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
    std::shared_ptr<const std::atomic<std::uint64_t>> held, void (*tell)(const std::string& text)) {
  std::unique_ptr<OrderFile> file(new OrderFile(std::move(disk), identity, std::move(held), tell));
  const std::span<std::byte> memory{file->memory_, std::size_t{kWriteBlocks} * kBlockBytes};
  if (Status attached = file->disk_->attach(memory); !attached) return attached.error();
  file->read_heads();
  file->reading_ = file->find_start();
  return file;
}

// --- Reading

/// One that is another replica's, or of another release, is as good as none.
void OrderFile::read_heads() {
  for (std::uint32_t i = 0; i < 2; ++i) {
    if (!disk_->read(offset_of(i, 0), {memory_, kBlockBytes})) continue;
    const OrderBlock& head = block(0);
    if (!sound(head) || head.used != sizeof(OrderHead)) continue;
    std::memcpy(&areas_[i].head, &head + 1, sizeof(OrderHead));
    const OrderHead& found = areas_[i].head;
    revision_ = std::max<std::uint64_t>(revision_, found.revision);
    if (found.cluster != identity_.cluster || found.node != raw(identity_.node) ||
        found.version != kOrderVersion) {
      continue;
    }
    areas_[i].before = head.before;
    areas_[i].checksum = head.checksum;
  }
}

/// The area that has all since the checkpoint, if there is one.
bool OrderFile::find_start() {
  const std::uint64_t held = held_->load(std::memory_order_relaxed);
  std::optional<std::uint32_t> start;
  for (std::uint32_t i = 0; i < 2; ++i) {
    if (areas_[i].checksum == 0 || areas_[i].head.after > held) continue;
    if (!start || areas_[i].head.revision > areas_[*start].head.revision) start = i;
  }
  if (!start) return false;
  place_ = whole_ = {*start, 1, 0, areas_[*start].checksum};
  return true;
}

/// The block at a place, if it is there and follows the one before.
const OrderBlock* OrderFile::read(const Place& place) {
  if (place.block >= area_blocks()) return nullptr;
  if (place.area != read_area_ || place.block < read_from_ || place.block >= read_below_) {
    const std::uint64_t count = std::min<std::uint64_t>(kReadBlocks, area_blocks() - place.block);
    if (!disk_->read(offset_of(place.area, place.block), {memory_, count * kBlockBytes})) {
      return nullptr;
    }
    read_area_ = place.area;
    read_from_ = place.block;
    read_below_ = place.block + count;
  }
  const OrderBlock& found = block(static_cast<std::uint32_t>(place.block - read_from_));
  const bool follows = found.before == place.before || DEFECT(kOrderLogUnchained);
  return sound(found) && follows ? &found : nullptr;
}

/// Where the next byte is. Null: that was all.
const OrderBlock* OrderFile::current() {
  while (true) {
    const OrderBlock* const found = read(place_);
    if (found != nullptr && place_.offset < found->used) return found;
    const bool full = found != nullptr && found->used == kOrderPayload;
    if (full) {
      place_ = {place_.area, place_.block + 1, 0, found->checksum};
      continue;
    }
    // The last block of an area: its end may be known to the other one.
    const Area& other = areas_[place_.area ^ 1];
    const std::uint64_t last = found != nullptr ? found->checksum.get() : place_.before;
    const bool joined = other.checksum != 0 && other.before == last &&
                        other.head.revision > areas_[place_.area].head.revision;
    if (!joined) return nullptr;
    place_ = {place_.area ^ 1, 1, 0, other.checksum};
  }
}

bool OrderFile::take(std::span<std::byte> into) {
  while (!into.empty()) {
    const OrderBlock* const found = current();
    if (found == nullptr) return false;
    const auto* const bytes = reinterpret_cast<const std::byte*>(found + 1);
    const std::size_t part = std::min<std::size_t>(into.size(), found->used - place_.offset);
    std::copy_n(bytes + place_.offset, part, into.begin());
    place_.offset += static_cast<std::uint32_t>(part);
    into = into.subspan(part);
  }
  return true;
}

std::span<const std::byte> OrderFile::next() {
  const std::uint64_t held = held_->load(std::memory_order_relaxed);
  while (reading_) {
    u64le bytes;
    const bool more = take(std::as_writable_bytes(std::span(&bytes, 1))) &&
                      bytes >= sizeof(OrderRecord) && bytes <= kRecordBytesMax;
    if (more) record_.resize(bytes);
    if (!more || !take(record_)) break;
    whole_ = place_;
    last_ = reinterpret_cast<const OrderRecord*>(record_.data())->instance;
    if (last_ > held) return record_;
  }
  end_reading();
  return {};
}

/// Goes on behind the last whole record. Where that lies before the checkpoint, something between
/// is missing, and an older checkpoint could need it.
void OrderFile::end_reading() {
  if (!stopped_) return;
  const std::uint64_t held = held_->load(std::memory_order_relaxed);
  const bool gap = last_ < held && areas_[whole_.area].head.after != held;
  if (!std::exchange(reading_, false) || gap) return begin(Instance{held}, true);
  area_ = whole_.area;
  tail_ = whole_.block;
  before_ = whole_.before;
  const OrderBlock* const last = whole_.offset == 0 ? nullptr : read(whole_);
  if (last == nullptr) {
    clear(block(0));
  } else {
    std::memmove(memory_, last, kBlockBytes);
    OrderBlock& tail = block(0);
    std::memset(payload(tail) + whole_.offset, 0, kOrderPayload - whole_.offset);
    tail.used = whole_.offset;
  }
  stopped_ = false;
}

// --- Writing

void OrderFile::begin(Instance executed, bool anew) {
  if (failed_) return;
  reading_ = false;
  const bool needed = held_->load(std::memory_order_relaxed) < areas_[area_].head.after;
  if (!anew && !stopped_ && (needed || switch_)) return;
  if (switch_ && stopped_) waiting_below_ = switch_->at;  // there is a gap behind it
  switch_ = {waiting_below_, raw(executed), !anew && !stopped_};
  stopped_ = false;
}

void OrderFile::append(std::span<const std::byte> record) {
  if (stopped_ && !DEFECT(kOrderLogUnchained)) return;
  const u64le bytes = record.size();
  if (waiting_below_ + sizeof bytes + record.size() - waiting_from_ > kWaitingBytes) {
    return stop();  // the disk does not keep up
  }
  const auto put = [this](std::span<const std::byte> from) {
    const std::uint64_t at = waiting_below_ % kWaitingBytes;
    const std::size_t first = std::min<std::size_t>(from.size(), kWaitingBytes - at);
    std::copy_n(from.begin(), first, waiting_.get() + at);
    std::copy(from.begin() + static_cast<std::ptrdiff_t>(first), from.end(), waiting_.get());
    waiting_below_ += from.size();
  };
  put(std::as_bytes(std::span(&bytes, 1)));
  put(record);
}

void OrderFile::clear(OrderBlock& block) const {
  std::memset(static_cast<void*>(&block), 0, kBlockBytes);
  block.magic = kOrderMagic;
}

void OrderFile::seal(std::uint32_t index) {
  OrderBlock& each = block(index);
  each.before = index == 0 ? before_ : block(index - 1).checksum.get();
  each.checksum = checksum_of(each);
}

/// The other area begins: returns how many blocks in memory are taken.
std::uint32_t OrderFile::change_area() {
  OrderBlock& head = block(0);
  // Of the area's last block, which is on disk as it is here.
  const std::uint64_t last = head.checksum != 0 ? head.checksum.get() : before_;
  before_ = switch_->joined ? last : 0;
  area_ ^= 1;
  tail_ = 0;
  Area& area = areas_[area_];
  area.head = {identity_.cluster, raw(identity_.node), kOrderVersion, ++revision_, switch_->after};
  switch_.reset();
  clear(head);
  std::memcpy(payload(head), &area.head, sizeof area.head);
  head.used = sizeof area.head;
  seal(0);
  clear(block(1));
  return 1;
}

/// Brings what waits into blocks. Returns how many there are to be written.
std::uint32_t OrderFile::fill() {
  std::uint32_t index = 0;
  if (switch_ && waiting_from_ == switch_->at) {
    if (switch_->joined && !clean_) {  // behind it may lie what was found torn
      seal(0);
      return 1;
    }
    index = change_area();
  }
  const std::uint64_t end = switch_ ? switch_->at : waiting_below_;
  while (waiting_from_ < end) {
    OrderBlock& each = block(index);
    const std::uint64_t at = waiting_from_ % kWaitingBytes;
    const std::uint64_t part = std::min<std::uint64_t>(
        {kOrderPayload - each.used, end - waiting_from_, kWaitingBytes - at});
    std::copy_n(waiting_.get() + at, part, payload(each) + each.used);
    each.used = each.used + static_cast<std::uint32_t>(part);
    waiting_from_ += part;
    if (each.used < kOrderPayload) continue;
    seal(index++);
    if (tail_ + index == area_blocks()) {  // the rest finds no room
      stop();
      waiting_from_ = end;
      if (switch_) switch_->joined = false;
      return index;
    }
    if (index == kWriteBlocks) return index;
    clear(block(index));
  }
  if (block(index).used == 0) return index;
  seal(index);
  return index + 1;
}

void OrderFile::write() {
  writing_ = fill();
  if (writing_ == 0) return;
  disk_->start({.write = true,
                .token = 0,
                .offset = offset_of(area_, tail_),
                .data = memory_,
                .bytes = writing_ * kBlockBytes});
}

/// The last block stays, if it has room left.
void OrderFile::written() {
  clean_ = true;
  const std::uint32_t last = std::exchange(writing_, 0) - 1;
  const bool head = tail_ + last == 0;
  if (block(last).used < kOrderPayload && !head) {
    if (last != 0) before_ = block(last - 1).checksum;
    tail_ += last;
    if (last != 0) std::memcpy(memory_, &block(last), kBlockBytes);
    return;
  }
  before_ = block(last).checksum;
  tail_ += last + 1;
  clear(block(0));
}

void OrderFile::fail(const std::string& what) {
  failed_ = stopped_ = true;
  switch_.reset();
  waiting_from_ = waiting_below_;
  tell_("warning: " + disk_->name() + ": " + what +
        ". Nothing is lost, but this replica stops logging ordered commands until it is restarted, "
        "so its next start takes longer. Free space on the disk, or replace it");
}

Nanos OrderFile::poll(Nanos now) {
  if (failed_) return kNever;
  if (writing_ != 0) {
    std::array<TransferDone, Disk::kTransfersMax> dones;
    if (disk_->done(dones) != 0) {
      const std::int64_t result = dones[0].result;
      if (result != std::int64_t{writing_} * kBlockBytes) {
        fail(result < 0 ? std::strerror(static_cast<int>(-result)) : "a write was cut short");
        return kNever;
      }
      written();
    }
    disk_->submit();
    if (writing_ != 0) return now + kLookAgain;
  }
  const bool waits = waiting_from_ != waiting_below_ || switch_;
  if (!waits) {
    waiting_from_ = waiting_below_ = 0;  // the same memory again
    return write_at_ = kNever;
  }
  if (write_at_ == kNever) write_at_ = now + kWriteAfter;
  const bool many =
      waiting_below_ - waiting_from_ >= (kWriteBlocks - 2) * std::uint64_t{kOrderPayload};
  if (now < write_at_ && !many) return write_at_;
  write_at_ = kNever;
  write();
  disk_->submit();
  return now + kLookAgain;
}

}  // namespace annulus::recovery
