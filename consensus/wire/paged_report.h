// A text that a tool fetches from a node in greetings, one page at a time. The question is "?ID
// PAGE", and the answer is the line "?ID EDITION PAGE PAGES" followed by that page. A new id makes
// the node write a new edition.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>

namespace annulus::consensus {

/// The node's side.
class PagedReport {
 public:
  static bool is_question(std::string_view text) { return text.starts_with('?'); }
  /// For the port's core, which never waits here. Returns nothing if the tool has to ask again.
  std::string answer(std::string_view question);
  /// For one other thread. If a tool waits for a new edition, `write` returns its printable lines.
  void renew(const std::function<std::string()>& write);

 private:
  std::mutex mutex_;  // guards the rest
  std::uint64_t wanted_id_ = 0;
  std::uint64_t id_ = 0;
  std::uint64_t edition_ = 0;
  std::string text_;
};

/// The tool's side. It tolerates answers that are lost, repeated or late.
class PagedReportReader {
 public:
  /// `id` is random, and not 0.
  explicit PagedReportReader(std::uint64_t id) : id_(id) {}

  std::string question() const;
  /// Returns true if question() has changed.
  bool on_answer(std::string_view answer);
  bool is_complete() const { return pages_read_ == pages_; }
  const std::string& text() const { return text_; }

 private:
  std::uint64_t id_;
  std::uint64_t edition_ = 0;
  std::uint64_t pages_read_ = 0;
  std::uint64_t pages_ = 1;
  std::string text_;
};

}  // namespace annulus::consensus
