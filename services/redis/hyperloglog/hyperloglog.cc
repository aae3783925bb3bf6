#include "services/redis/hyperloglog/hyperloglog.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstring>
#include <functional>
#include <numbers>

#include "dataplane/hash.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kDenseHead{"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80", HyperLogLog::kHeadBytes};
constexpr std::size_t kFormOffset = 4;
constexpr char kSparseForm = 1;
/// This is Redis's default for hll-sparse-max-bytes.
constexpr std::size_t kSparseBytesMax = 3'000;
constexpr std::uint8_t kSparseValueMax = 32;
constexpr std::uint64_t kRegisterWork = 24;
constexpr unsigned kRegisterIndexBits = 14;
constexpr unsigned kRegisterValueMax = 64 - kRegisterIndexBits + 1;

std::uint64_t little_endian_word(std::string_view bytes) {
  std::uint64_t word = 0;
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    word |= std::uint64_t{static_cast<std::uint8_t>(bytes[i])} << (8 * i);
  }
  return word;
}

/// This is MurmurHash64A with Redis's seed.
std::uint64_t murmur_hash(std::string_view bytes) {
  constexpr std::uint64_t kFactor = 0xc6a4a7935bd1e995;
  const auto fold = [](std::uint64_t word) { return word ^ word >> 47U; };
  std::uint64_t hash = 0xadc83b19 ^ bytes.size() * kFactor;
  for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
    hash = (hash ^ fold(little_endian_word(bytes.substr(0, 8)) * kFactor) * kFactor) * kFactor;
  }
  if (!bytes.empty()) hash = (hash ^ little_endian_word(bytes)) * kFactor;
  return fold(fold(hash) * kFactor);
}

// The estimator is the one of Otmar Ertl that Redis uses. Its two series correct for the shares of
// the registers that are zero and that are full. They are summed until the sum stays the same.

double empty_share_correction(double share) {
  double sum = share;
  double before = -1;
  for (double weight = 1; sum != before; weight *= 2) {
    before = sum;
    share *= share;
    sum += share * weight;
  }
  return sum;
}

double full_share_correction(double share_not_full) {
  if (share_not_full == 0) return 0;
  double root = share_not_full;
  double sum = 1 - root;
  double before = -1;
  for (double weight = 0.5; sum != before; weight /= 2) {
    before = sum;
    root = std::sqrt(root);
    sum -= (1 - root) * (1 - root) * weight;
  }
  return sum / 3;
}

/// The number of registers with each value.
using RegisterCounts = std::array<std::uint32_t, 64>;

std::uint64_t estimate_from(const RegisterCounts& counts) {
  if (counts[0] == HyperLogLog::kRegisters) return 0;
  constexpr double kAll = HyperLogLog::kRegisters;
  double sum = kAll * full_share_correction((kAll - counts[kRegisterValueMax]) / kAll);
  for (unsigned value = kRegisterValueMax - 1; value > 0; --value) sum = (sum + counts[value]) / 2;
  sum += kAll * empty_share_correction(counts[0] / kAll);
  // Registers that were written by other commands can give any estimate.
  constexpr double kScale = 0.5 * std::numbers::log2e * kAll * kAll;
  if (sum <= kScale / 0x1p62) return std::uint64_t{1} << 62U;
  return static_cast<std::uint64_t>(std::llround(kScale / sum));
}

/// Eight dense registers fill this many bytes.
constexpr std::size_t kGroupBytes = 6;

std::uint64_t load_register_group(const char* group) {
  std::uint32_t low = 0;
  std::uint16_t high = 0;
  std::memcpy(&low, group, sizeof(low));
  std::memcpy(&high, group + sizeof(low), sizeof(high));
  return low | std::uint64_t{high} << 32U;
}

/// Neighbours often have the same value. Each counts in a table of its own, so that none waits.
RegisterCounts count_dense_registers(std::string_view registers) {
  std::array<RegisterCounts, 8> tables{};
  for (std::size_t at = 0; at < registers.size(); at += kGroupBytes) {
    const std::uint64_t group = load_register_group(&registers[at]);
#pragma GCC unroll 8
    for (std::size_t i = 0; i < tables.size(); ++i) ++tables[i][group >> (6 * i) & 0x3fU];
  }
  RegisterCounts counts{};
  for (const RegisterCounts& table : tables) {
    std::ranges::transform(counts, table, counts.begin(), std::plus());
  }
  return counts;
}

/// Returns the higher of each two registers, for every other one of two groups. The gaps between
/// them take the borrows of the comparison.
std::uint64_t higher_even_registers(std::uint64_t one, std::uint64_t other) {
  constexpr std::uint64_t kLowestBits = 0x001001001001;
  one &= 0x3f * kLowestBits;
  other &= 0x3f * kLowestBits;
  const std::uint64_t keeps_one = 0x3f * (((one | kLowestBits << 6U) - other) >> 6U & kLowestBits);
  return (one & keeps_one) | (other & ~keeps_one);
}

/// A read cannot store its estimate in the key, so each thread keeps its latest ones. It compares
/// all registers, because replicas would disagree if a hash could collide.
std::uint64_t cached_dense_estimate(std::string_view registers) {
  constexpr std::size_t kSampleBytes = 128;
  struct Known {
    std::string registers;
    std::uint64_t estimate = 0;
  };
  thread_local std::array<Known, 64> cache;
  const auto sample = std::as_bytes(std::span{registers}).first(kSampleBytes);
  Known& known = cache[dataplane::hash_bytes(sample) % cache.size()];
  if (known.registers != registers) {
    known.registers = registers;
    known.estimate = estimate_from(count_dense_registers(registers));
  }
  return known.estimate;
}

}  // namespace

bool HyperLogLog::is_recognized(std::string_view text) {
  if (text.size() < kHeadBytes || !text.starts_with(kDenseHead.substr(0, kFormOffset)))
    return false;
  return text[kFormOffset] == kSparseForm || (text[kFormOffset] == 0 && text.size() == kDenseBytes);
}

std::optional<HyperLogLog> HyperLogLog::decode(std::string text) {
  HyperLogLog result;
  if (text[kFormOffset] != kSparseForm) {
    result.is_dense_ = true;
    result.text_ = std::move(text.replace(0, kHeadBytes, kDenseHead));
    return result;
  }
  count_work(kRegisterWork * text.size());
  result.sparse_.reserve(text.size());
  std::uint32_t index = 0;
  for (std::size_t at = kHeadBytes; at < text.size(); ++at) {
    const unsigned run = static_cast<std::uint8_t>(text[at]);
    if (run >= 0x80) {
      const auto value = static_cast<std::uint8_t>((run >> 2U & 0x1fU) + 1);
      for (unsigned i = 0; i <= (run & 3U); ++i) {
        result.sparse_.push_back({static_cast<std::uint16_t>(index++), value});
      }
    } else if (run >= 0x40) {
      if (++at == text.size()) return std::nullopt;
      index += ((run & 0x3fU) << 8U | static_cast<std::uint8_t>(text[at])) + 1;
    } else {
      index += run + 1;
    }
    if (index > kRegisters) return std::nullopt;
  }
  if (index != kRegisters) return std::nullopt;
  return result;
}

std::string_view HyperLogLog::encode() {
  if (is_dense_) return text_;
  encode_sparse();
  if (text_.size() > kSparseBytesMax) make_dense();
  return text_;
}

void HyperLogLog::encode_sparse() {
  count_work(kRegisterWork * sparse_.size());
  text_ = kDenseHead;
  text_[kFormOffset] = kSparseForm;
  const auto append_zeros = [this](std::uint32_t count) {
    if (count > 64) text_.push_back(static_cast<char>(0x40U | (count - 1) >> 8U));
    if (count > 0) text_.push_back(static_cast<char>(count - 1));
  };
  std::uint32_t next = 0;
  for (const auto [index, value] : sparse_) {
    const unsigned run = 0x80U | (value - 1U) << 2U;
    const unsigned last_run = static_cast<std::uint8_t>(text_.back());
    if (next != 0 && index == next && last_run >= run && last_run < run + 3) {
      ++text_.back();
    } else {
      append_zeros(index - next);
      text_.push_back(static_cast<char>(run));
    }
    next = index + 1U;
  }
  append_zeros(kRegisters - next);
}

bool HyperLogLog::add(std::string_view element) {
  const std::uint64_t hash = murmur_hash(element);
  const auto zeros = static_cast<unsigned>(std::countr_zero(hash >> kRegisterIndexBits));
  return raise(hash % kRegisters,
               static_cast<std::uint8_t>(std::min(zeros + 1, kRegisterValueMax)));
}

void HyperLogLog::merge(const HyperLogLog& other) {
  for (const auto [index, value] : other.sparse_) raise(index, value);
  if (!other.is_dense_) return;
  make_dense();
  count_work(kRegisterWork * kRegisters);
  char* const own = text_.data();
  const char* const others = other.text_.data();
  for (std::size_t at = kHeadBytes; at < kDenseBytes; at += kGroupBytes) {
    const std::uint64_t one = load_register_group(own + at);
    const std::uint64_t two = load_register_group(others + at);
    const std::uint64_t higher =
        higher_even_registers(one, two) | higher_even_registers(one >> 6U, two >> 6U) << 6U;
    std::memcpy(own + at, &higher, kGroupBytes);
  }
}

std::uint64_t HyperLogLog::estimate() const {
  count_work(kRegisterWork / 2 * (is_dense_ ? kRegisters : 100 + sparse_.size()));
  if (is_dense_) return cached_dense_estimate(std::string_view(text_).substr(kHeadBytes));
  RegisterCounts counts{kRegisters - static_cast<std::uint32_t>(sparse_.size())};
  for (const Register& entry : sparse_) ++counts[entry.value];
  return estimate_from(counts);
}

/// Sets a register unless it has at least that value. Returns true if it has changed.
bool HyperLogLog::raise(std::uint32_t index, std::uint8_t value) {
  count_work(kRegisterWork + (is_dense_ ? 0 : 100 + sparse_.size() / 16));
  if (value > kSparseValueMax || sparse_.size() > kSparseBytesMax) make_dense();
  if (is_dense_) {
    if (dense_register(index) >= value) return false;
    set_dense_register(index, value);
    return true;
  }
  auto at = std::partition_point(sparse_.begin(), sparse_.end(),
                                 [index](const Register& entry) { return entry.index < index; });
  if (at == sparse_.end() || at->index != index) {
    at = sparse_.insert(at, {static_cast<std::uint16_t>(index), 0});
  }
  if (at->value >= value) return false;
  at->value = value;
  return true;
}

std::uint8_t HyperLogLog::dense_register(std::uint32_t index) const {
  const char* const first = &text_[kHeadBytes + index * 6 / 8];
  const unsigned shift = index * 6 % 8;
  unsigned bits = static_cast<std::uint8_t>(first[0]);
  if (shift > 2) bits |= unsigned{static_cast<std::uint8_t>(first[1])} << 8U;
  return bits >> shift & 0x3fU;
}

void HyperLogLog::set_dense_register(std::uint32_t index, std::uint8_t value) {
  char* const first = &text_[kHeadBytes + index * 6 / 8];
  const unsigned shift = index * 6 % 8;
  const unsigned flipped = static_cast<unsigned>(dense_register(index) ^ value) << shift;
  first[0] = static_cast<char>(static_cast<std::uint8_t>(first[0]) ^ flipped);
  if (shift > 2) first[1] = static_cast<char>(static_cast<std::uint8_t>(first[1]) ^ flipped >> 8U);
}

void HyperLogLog::make_dense() {
  if (is_dense_) return;
  is_dense_ = true;
  text_ = kDenseHead;
  text_.resize(kDenseBytes);
  count_work(kRegisterWork * sparse_.size());
  for (const auto [index, value] : sparse_) set_dense_register(index, value);
  sparse_.clear();
}

}  // namespace annulus::statemachine::kv::redis
