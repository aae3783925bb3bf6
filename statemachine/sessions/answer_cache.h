// The answers to all writes that a client may still send again, in one log for each key class.
// Methods that name a class are for whoever may touch it. The others need all workers idle.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/batch_index.h"
#include "statemachine/service.h"
#include "statemachine/sessions/answer_log.h"

namespace annulus::statemachine {

class AnswerCache {
 public:
  /// `services` are indexed by id. Once the logs take `bytes_max`, an answer that is longer than
  /// its session has reserved is cached as kReplyDropped.
  AnswerCache(std::span<Service* const> services, const SessionFloors& floors,
              std::uint64_t bytes_max);

  bool has_class(ClassId id) const {
    const std::size_t service = service_of(id);
    return service + 1 < first_log_.size() &&
           key_class_of(id) < first_log_[service + 1] - first_log_[service];
  }

  /// `reply` has `answer.bytes` bytes. Returns false if they were dropped.
  bool keep(ClassId id, const CachedAnswer& answer, const std::byte* reply) {
    AnswerLog& log = log_of(id);
    if (!log.has_room(answer)) [[unlikely]] {
      return keep_in_full_log(log, answer, reply);
    }
    log.append(answer, reply);
    return true;
  }
  /// Makes room for so many bytes of answers, so that a log need not be copied while it is loaded.
  void reserve(ClassId id, std::uint64_t bytes);
  const CachedAnswer* find(ClassId id, std::uint64_t session, std::uint64_t sequence) {
    return log_of(id).find(session, sequence);
  }

  AnswerLog& log_of(ClassId id) { return logs_[first_log_[service_of(id)] + key_class_of(id)]; }

  /// Any thread: the memory that the logs take.
  std::uint64_t bytes() const { return bytes_.load(std::memory_order_relaxed); }
  /// A log trims itself only when it is full, so classes that have gone quiet hold on to memory.
  bool wants_trim() const { return bytes() > trim_at_bytes_; }
  void trim();
  void clear();
  void clear(ClassId id);

  /// Calls `visit(class, answer)` for every answer that a client may still ask for.
  template <typename Visit>
  void for_each(Visit&& visit) const {
    for (std::size_t service = 0; service + 1 < first_log_.size(); ++service) {
      for (std::uint32_t i = first_log_[service]; i < first_log_[service + 1]; ++i) {
        const ClassId id = class_id(static_cast<std::uint8_t>(service), i - first_log_[service]);
        for_each_in(id, [&](const CachedAnswer& answer) { visit(id, answer); });
      }
    }
  }
  template <typename Visit>
  void for_each_in(ClassId id, Visit&& visit) const {
    logs_[first_log_[service_of(id)] + key_class_of(id)].for_each([&](const CachedAnswer& answer) {
      if (floors_.is_needed(answer.session, answer.sequence)) visit(answer);
    });
  }
  /// The hash is equal on all replicas at one instance, even if they dropped different long
  /// answers.
  ContentHash hash() const;

 private:
  bool keep_in_full_log(AnswerLog& log, const CachedAnswer& answer, const std::byte* reply);
  void resize(AnswerLog& log, std::size_t capacity);

  const SessionFloors& floors_;
  const std::uint64_t bytes_max_;
  std::vector<std::uint32_t> first_log_;  // by service, and one more for the end
  std::vector<AnswerLog> logs_;
  std::uint64_t trim_at_bytes_;
  std::atomic<std::uint64_t> bytes_{0};  // only a figure: nothing is published through it
};

}  // namespace annulus::statemachine
