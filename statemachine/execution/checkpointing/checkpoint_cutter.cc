#include "statemachine/execution/checkpointing/checkpoint_cutter.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "statemachine/execution/checkpointing/tail_review.h"
#include "statemachine/execution/loading/waiting_commands.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {

void append_answers(const AnswerCache& answers, ClassId id, std::vector<std::byte>& records) {
  answers.for_each_in(id, [&](const CachedAnswer& answer) {
    append_record(records, RecordKind::kAnswer, id,
                  {reinterpret_cast<const std::byte*>(&answer), sizeof answer + answer.bytes});
  });
}

void begin_class_image(ExecutionContext& context, std::uint32_t unit, TailPiece& piece) {
  const ClassId id = context.storage.units.name(unit);
  ImageCopy& image = context.storage.images[unit];
  std::vector<std::byte> records;
  if (unit == kSystemUnit) {
    image.begin({}, nullptr, {});
  } else {
    std::vector<std::byte> extra;
    piece.summary =
        context.storage.units.storage(service_of(id))->summarize(key_class_of(id), &extra);
    if (!extra.empty()) append_record(records, RecordKind::kExtra, id, extra);
    SegmentStore& segments = context.services[service_of(id)]->segments();
    image.begin(std::move(records), &segments, segments.segments_of(key_class_of(id)));
  }
  image.add_answers(id, context.state.answers.log_of(id).snapshot());
}

/// Begins an image that the store could not ask for, since it has not seen all gaps yet.
bool accept_owed_image(ExecutionContext& context, Cut& cut, std::uint32_t unit) {
  StorageLink& link = context.storage;
  ImageCopy& image = link.images[unit];
  if (!image.is_owed()) return false;
  if (cut.owed_bytes_left.load(std::memory_order_relaxed) <= 0) {
    cut.images_left_owed.fetch_add(1, std::memory_order_relaxed);
    return false;
  }
  image.want();
  if (!image.accept()) return false;
  const auto bytes = static_cast<std::int64_t>(link.last_seals[unit].weight);
  cut.owed_bytes_left.fetch_sub(bytes, std::memory_order_relaxed);
  link.images_begun.fetch_add(1, std::memory_order_relaxed);
  return true;
}

/// Calls `visit` for the answers of each class that may get an image at the cut.
void for_each_copied_log(ExecutionContext& context, const Cut& cut, void (AnswerLog::*visit)()) {
  const UnitTable& units = context.storage.units;
  const std::size_t count = cut.closes_gaps ? units.count() : cut.images.size();
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t unit = cut.closes_gaps ? i : cut.images[i];
    if (units.is_whole_service(unit) || cut.pieces[unit].is_unloaded) continue;
    (context.state.answers.log_of(units.name(unit)).*visit)();
  }
}

}  // namespace

void seal_unit(ExecutionContext& context, Cut& cut, std::uint32_t unit) {
  const UnitTable& units = context.storage.units;
  TailPiece& piece = cut.pieces[unit];
  if (units.is_whole_service(unit) || piece.is_unloaded) return;
  if (unit != kSystemUnit) {
    const ClassId id = units.name(unit);
    const bool lacks_summary = std::exchange(context.storage.last_seals[unit].lacks_summary, false);
    if (piece.bytes != 0 || !cut.is_recorded || lacks_summary) {
      piece.summary = units.storage(service_of(id))->summarize(key_class_of(id), nullptr);
    }
    review_sealed_tail(context, cut, unit);
  }
  if (std::ranges::binary_search(cut.images, unit)) return begin_class_image(context, unit, piece);
  piece.has_owed_image = cut.closes_gaps && accept_owed_image(context, cut, unit);
  if (piece.has_owed_image) return begin_class_image(context, unit, piece);
  if (cut.is_follow_up) return;
  // Short answers reach a log mostly at a cut, when it is held. So it would otherwise only grow.
  AnswerLog& answers = context.state.answers.log_of(units.name(unit));
  if (answers.used() != 0) answers.trim(context.state.sessions.floors(), cut.closes_gaps ? 1 : 0);
}

CheckpointCutter::CheckpointCutter(ExecutionContext& context, Sequencer& sequencer, bool has_owners,
                                   WorkerCounters& counters)
    : context_(context),
      link_(context.storage),
      sequencer_(sequencer),
      has_owners_(has_owners),
      counters_(counters) {
  for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
    if (link_.units.is_whole_service(unit)) whole_units_.push_back(unit);
  }
}

void CheckpointCutter::restart(Instance instance, bool is_recorded) {
  context_.state.finish_save();
  poll();
  for (ImageCopy& image : link_.images) image.cancel();
  open_.reset();
  context_.open_cut = nullptr;
  if (is_recorded) open(instance, true);
}

void CheckpointCutter::open(Instance after, bool is_recorded) {
  if (!link_.spare_cuts.pop(open_)) open_ = std::make_unique<Cut>(link_.units.count());
  open_->after = after;
  open_->is_recorded = is_recorded;
  open_->charged_bytes.store(0, std::memory_order_relaxed);
  open_->images.clear();
  context_.open_cut = is_recorded ? open_.get() : nullptr;
}

bool CheckpointCutter::complete_while_loading(WaitingCommands* waiting) {
  return waiting != nullptr && link_.root.allows_cuts && open_ != nullptr && open_->is_recorded &&
         context_.state.versions.active().rules().cuts_while_loading() &&
         waiting->complete_cut(*open_);
}

bool CheckpointCutter::cut_at(Instance instance, WaitingCommands* waiting) {
  if (context_.state.is_saving()) return false;
  const bool is_loading = sequencer_.is_loading();
  if (is_loading && !complete_while_loading(waiting)) {
    sealing_.emplace_back();
    return true;
  }
  if (open_ == nullptr) open(instance, false);
  if (!std::exchange(is_ending_, true)) choose_images();
  if (!to_copy_.empty() && !sequencer_.drain()) return false;
  if (!copy_whole_services()) return false;
  is_ending_ = false;
  open_->through = instance;
  open_->placements = link_.placements.load();
  open_->loads = link_.loads_begun.load(std::memory_order_relaxed);
  for_each_copied_log(context_, *open_, &AnswerLog::hold);
  context_.state.begin_save(open_->directory);
  Cut& cut = *open_;
  sealing_.push_back({std::move(open_), context_.ring.end() + (is_loading ? 0 : 1)});
  context_.open_cut = nullptr;
  if (link_.records.load(std::memory_order_relaxed)) open(instance, true);
  if (is_loading) {
    for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) seal_unit(context_, cut, unit);
  } else {
    sequencer_.publish_cut(cut);
  }
  return true;
}

void CheckpointCutter::choose_images() {
  open_->owed_bytes_left = link_.owed_bytes_wanted.exchange(0, std::memory_order_relaxed);
  open_->images_left_owed = 0;
  open_->closes_gaps = open_->owed_bytes_left > 0;
  open_->is_follow_up = open_->closes_gaps && std::exchange(has_left_images_, false);
  for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
    const bool can_be_copied = !open_->pieces[unit].is_unloaded &&
                               !(link_.units.is_whole_service(unit) && sequencer_.is_loading());
    if (!can_be_copied || !link_.images[unit].is_wanted() || !link_.images[unit].accept()) continue;
    open_->images.push_back(unit);
    if (link_.units.is_whole_service(unit)) to_copy_.push_back(unit);
  }
  link_.images_begun.fetch_add(static_cast<std::uint32_t>(open_->images.size()),
                               std::memory_order_relaxed);
}

void CheckpointCutter::hand_over(std::unique_ptr<Cut> cut) {
  if (cut != nullptr) for_each_copied_log(context_, *cut, &AnswerLog::release);
  has_left_images_ |= cut != nullptr && cut->images_left_owed != 0;
  for (std::uint32_t unit = 0; cut != nullptr && cut->closes_gaps && unit < cut->pieces.size();
       ++unit) {
    if (cut->pieces[unit].has_owed_image) cut->images.push_back(unit);
  }
  CHECK(link_.sealed_cuts.push(std::move(cut)));
}

bool CheckpointCutter::copy_whole_services() {
  if (!to_copy_.empty() && copy_whole_service(to_copy_.back())) to_copy_.pop_back();
  return to_copy_.empty();
}

/// Does one turn's work, and returns true when the copy is made or has failed.
bool CheckpointCutter::copy_whole_service(std::uint32_t unit) {
  const std::uint8_t id = service_of(link_.units.name(unit));
  Service& service = *context_.executing[id];
  ImageCopy& image = link_.images[unit];
  const std::uint64_t bytes_max = context_.options.state_bytes_per_turn;
  if (!is_copying_) {
    if (!service.prepare_segments(bytes_max)) return false;
    const Status ready = service.before_segments_copied();
    auto& unsaved = counters_[WorkerCounter::kUnsavedServices];
    const std::uint64_t bit = std::uint64_t{1} << (id % 64U);
    unsaved.set(ready.ok() ? unsaved.get() & ~bit : unsaved.get() | bit);
    if (!ready) {
      std::fprintf(stderr, "error: %s\n", ready.error().message.c_str());
      counters_[WorkerCounter::kSavesGivenUp].add();
      service.after_segments_copied();
      image.cancel();
      return true;
    }
    std::vector<std::byte> records;
    for (std::uint32_t i = 0; context_.state.answers.has_class(class_id(id, i)); ++i) {
      append_answers(context_.state.answers, class_id(id, i), records);
    }
    SegmentStore& store = service.segments();
    std::vector<SegmentId> segments;
    for (std::uint32_t i = 0; i < store.id_end(); ++i) {
      if (store.live(SegmentId{i})) segments.push_back(SegmentId{i});
    }
    image.begin(std::move(records), &store, std::move(segments));
    is_copying_ = true;
  }
  for (std::uint64_t copied = 0; copied < bytes_max;) {
    const std::size_t bytes = image.copy_ahead();
    copied += bytes;
    if (bytes != 0) continue;
    service.after_segments_copied();
    counters_[WorkerCounter::kStatesCopied].add();
    is_copying_ = false;
    return true;
  }
  return false;
}

bool CheckpointCutter::poll() {
  bool has_worked = context_.state.is_saving();
  if (has_worked) context_.state.continue_save(context_.options.state_bytes_per_turn);
  while (sealing_.size() > (context_.state.is_saving() ? 1U : 0U)) {
    const bool is_sealed = context_.ring.retired() >= sealing_.front().end;
    if (!is_sealed) break;
    hand_over(std::move(sealing_.front().cut));
    sealing_.pop_front();
    has_worked = true;
  }
  // What a service can do ahead of its copy shortens the pause. Only the first worker executes a
  // service without owners, and then it is this core.
  if (!has_owners_ || is_ending_ || context_.open_cut == nullptr) return has_worked;
  for (const std::uint32_t unit : whole_units_) {
    if (!link_.images[unit].is_wanted() || sequencer_.is_loading()) continue;
    Service& service = *context_.executing[service_of(link_.units.name(unit))];
    has_worked |= !service.prepare_segments(context_.options.touch_bytes_per_turn);
  }
  return has_worked;
}

}  // namespace annulus::statemachine
