#include "statemachine/execution/checkpointing/tail_review.h"

#include <algorithm>
#include <limits>

namespace annulus::statemachine {
namespace {

using SmallerImages = StorageLink::SmallerImages;

constexpr std::uint64_t kNoFurtherReview = std::numeric_limits<std::uint64_t>::max();
/// An image has to save this much, because its size is known only roughly before it is copied.
constexpr std::uint64_t kImageMarginBytes = 1'024;
/// A tail may be larger by this share, because the image would be copied on top of it.
constexpr std::uint64_t kImageMarginShare = 16;
constexpr std::uint64_t kBytesPerTrimLeast = 16U << 10U;

/// This reads the head of each of its segments, so callers first compare with the class's weight.
std::uint64_t image_bytes_of(ExecutionContext& context, std::uint32_t unit) {
  const ClassId id = context.storage.units.name(unit);
  const SegmentStore& segments = context.services[service_of(id)]->segments();
  std::uint64_t bytes = kImageMarginBytes + context.state.answers.log_of(id).used();
  for (const SegmentId segment : segments.segments_of(key_class_of(id))) {
    bytes += segments.bytes(segment).size();
  }
  return bytes + bytes / kImageMarginShare;
}

void replace_with_image(TailPiece& piece, ImageCopy& image) {
  piece.is_incomplete = true;
  image.owe();
}

void compare_with_image(ExecutionContext& context, TailPiece& piece, std::uint32_t unit) {
  StorageLink& link = context.storage;
  // The steps grow, so that a class whose image grows as fast as its tail is seldom measured.
  piece.review_at = piece.bytes + piece.bytes / 4;
  if (link.images[unit].is_owed()) return replace_with_image(piece, link.images[unit]);
  if (link.smaller_images.load(std::memory_order_relaxed) != SmallerImages::kAlways) return;
  const LastSeal& last = link.last_seals[unit];
  std::uint64_t image_bytes = last.weight + kImageMarginBytes;
  if (!last.was_image_smaller && piece.bytes > image_bytes) {
    image_bytes = image_bytes_of(context, unit);
  }
  piece.review_at = std::max(piece.review_at, image_bytes);
  if (last.was_image_smaller || piece.bytes > image_bytes) {
    replace_with_image(piece, link.images[unit]);
  }
}

/// An image has the class's whole log of answers, which cannot be trimmed at the cut. Without this,
/// the image of an emptied queue would still hold its elements, as the answers to its pops.
void trim_answers(ExecutionContext& context, TailPiece& piece, std::uint32_t unit) {
  AnswerLog& answers = context.state.answers.log_of(context.storage.units.name(unit));
  answers.trim(context.state.sessions.floors());
  // A trim moves the answers that stay, so at least as many bytes pass before the next one.
  piece.review_at = piece.bytes + std::max<std::uint64_t>(answers.used(), kBytesPerTrimLeast);
}

}  // namespace

void review_open_tail(ExecutionContext& context, TailPiece& piece, std::uint32_t unit) {
  if (unit == kSystemUnit || context.storage.units.is_whole_service(unit)) {
    piece.review_at = kNoFurtherReview;
    return;
  }
  piece.is_long =
      context.storage.last_seals[unit].recent_piece_bytes >= TailBlock::kSmallBytesMax / 2;
  if (!piece.is_incomplete) compare_with_image(context, piece, unit);
  if (piece.is_incomplete) trim_answers(context, piece, unit);
}

void review_sealed_tail(ExecutionContext& context, Cut& cut, std::uint32_t unit) {
  StorageLink& link = context.storage;
  TailPiece& piece = cut.pieces[unit];
  LastSeal& last = link.last_seals[unit];
  if (piece.summary) last.weight = piece.summary->weight;
  last.recent_piece_bytes = std::max(piece.bytes, last.recent_piece_bytes / 2);
  if (cut.is_follow_up) return;  // It is too short to tell what the next usual cut will be like.
  last.was_image_smaller =
      piece.bytes > last.weight + kImageMarginBytes && piece.bytes > image_bytes_of(context, unit);
  // Unless the cut closes gaps, the image would delay the root until another cut.
  if (last.was_image_smaller && cut.closes_gaps &&
      link.smaller_images.load(std::memory_order_relaxed) != SmallerImages::kNever) {
    replace_with_image(piece, link.images[unit]);
  }
}

}  // namespace annulus::statemachine
