// Implements what an author calls: EntityService::Context, and the ByteMap behind each EntityMap.
// Each method checks the rules of the invocation, and then works on an OpenEntity.
#include <algorithm>
#include <array>
#include <utility>

#include "services/entity/open_entity.h"
#include "services/kv/kv_key_space.h"
#include "statemachine/entity_service.h"

namespace annulus::statemachine {

std::string_view EntityService::Context::name() const { return open_.name().text; }

EntityService::Context& EntityService::Context::other(std::string_view entity) {
  for (const auto& named : open_.invocation().entities) {
    if (named->name().text == entity) return named->context();
  }
  open_.invocation().refuse(CommandStatus::kFailed,
                            "it uses entity " + entity::quoted_name(entity) +
                                ", which target() did not name. Name it with Target::add(). A "
                                "timer can use only its own entity");
}

entity::ByteMap EntityService::Context::byte_map(std::string_view map_name,
                                                 const std::string& shape) {
  return {open_.map(map_name), open_.catalog().is_active() ? &shape : nullptr};
}

void EntityService::Context::erase_entity() {
  open_.invocation().require_write("erase_entity()");
  open_.invocation().require_rule("erase_entity()", &Rules::catalogs_maps);
  open_.erase();
}

void EntityService::Context::keep_changes() {
  open_.invocation().require_write("keep_changes()");
  open_.invocation().require_rule("keep_changes()", &Rules::keeps_refused_changes);
  open_.invocation().keeps_changes = true;
}

std::uint64_t EntityService::Context::next_id() {
  open_.invocation().require_write("next_id()");
  u64le& last = open_.record().id_last;
  last = last + 1;
  return last;
}

std::uint64_t EntityService::Context::random() {
  u64le& draws = open_.record().random_draws;
  draws = draws + 1;
  const std::array<u64le, 3> seed{draws, open_.now_ms(), entity::entity_hash(name())};
  return dataplane::hash_bytes(kv::object_bytes(seed));
}

std::uint16_t EntityService::Context::version() const { return open_.invocation().version; }

EntityService::Time EntityService::Context::now() const {
  if (open_.now_ms() == 0) {
    open_.invocation().refuse(CommandStatus::kTryAgain,
                              "the cluster's clock has not had its first tick; try again");
  }
  return Time(std::chrono::milliseconds(open_.now_ms()));
}

void EntityService::Context::set_timer(std::uint64_t id, Time when) {
  open_.invocation().require_write("set_timer()");
  // A timer that set itself again for the present would otherwise block its entity for good.
  const Time due = std::max(when, now() + std::chrono::milliseconds(1));
  entity::TimerQueue& timers = open_.timers();
  const std::uint64_t before = timers.weight();
  const std::uint64_t ordered_ms =
      static_cast<std::uint64_t>(due.time_since_epoch().count()) - open_.correction_ms();
  // After a step back, the latest of all times would reach the bit that marks postponed timers.
  timers.set({std::min(ordered_ms, entity::EntityRecord::kNeverMs), id});
  open_.invocation().note_growth(before, timers.weight());
}

bool EntityService::Context::cancel_timer(std::uint64_t id) {
  open_.invocation().require_write("cancel_timer()");
  if (!open_.may_have_timers()) return false;
  entity::TimerQueue& timers = open_.timers();
  const std::uint64_t before = timers.weight();
  const bool was_set = timers.cancel(id);
  open_.invocation().note_growth(before, timers.weight());
  return was_set;
}

std::uint64_t EntityService::Context::emit(std::string_view event) {
  open_.invocation().require_write("emit()");
  open_.invocation().require_size("an event", event.size(), kEventBytesMax);
  entity::EventLog& log = open_.events();
  const std::uint64_t before = log.weight();
  log.append(event, open_.now_ms());
  open_.invocation().note_growth(before, log.weight());
  return open_.record().event_last;
}

void EntityService::Context::keep_events(std::uint32_t count) {
  open_.invocation().require_write("keep_events()");
  open_.events().keep(count);
}

void EntityService::Context::count(std::string_view counter, std::uint64_t amount) {
  entity::Invocation& invocation = open_.invocation();
  invocation.require_write("count()");
  const std::optional<std::uint32_t> index = invocation.counters.index_of(counter);
  if (!index) {
    invocation.refuse(CommandStatus::kFailed,
                      entity::quoted_name(counter) +
                          " cannot be the name of a counter. Use up to 48 lower-case letters, "
                          "digits and underscores");
  }
  invocation.counts.push_back({*index, amount});
}

namespace entity {

std::uint64_t ByteMap::size() const { return map_->items.size(); }

std::uint64_t ByteMap::changes() const { return map_->changes; }

inline void ByteMap::check_shape() const {
  if (map_->checked_shape == shape_ || map_->items.empty()) return;
  CHECK(shape_ != nullptr);
  if (!map_->catalog.certainly_lists(map_->name, *shape_)) compare_shapes();
  map_->checked_shape = shape_;
}

void ByteMap::compare_shapes() const {
  const std::optional<std::string_view> stored = map_->catalog.shape_of(map_->name);
  if (stored && *stored != *shape_) {
    const bool has_same_key = stored->starts_with(shape_->substr(0, shape_->find(':') + 1));
    std::string text = has_same_key ? "has a value" : "has a key";
    text.append(" that was stored with another type: it holds <").append(*stored);
    text.append(">, and is used as <").append(*shape_);
    fail(text.append(">. Keep its types, or move the entries to a new map").c_str());
  }
}

ByteMap::Place ByteMap::search(std::string_view key) const {
  check_shape();
  const kv::Position position = map_->search(key);
  return {position.rank, position.found};
}

ByteMap::Entry ByteMap::at(std::uint64_t rank) const {
  check_shape();
  const kv::Item item = map_->items.at(rank);
  map_->last_read = rank;
  return {item.key, item.value};
}

bool ByteMap::put(std::string_view key, std::string_view value) {
  Invocation& invocation = map_->invocation;
  invocation.require_write("put()");
  invocation.require_size("an entry of a map", key.size() + value.size(),
                          EntityService::kMessageBytesMax);
  check_shape();
  if (shape_ != nullptr && map_->items.empty()) {
    map_->catalog.add(map_->name, *shape_);
    map_->checked_shape = shape_;
  }
  const std::uint64_t before = map_->items.weight();
  const kv::Position position = map_->search(key);
  if (position.found) {
    map_->items.replace(position.rank, {key, value});
  } else {
    map_->items.insert(position.rank, {key, value});
  }
  ++map_->changes;
  invocation.map_growth += invocation.note_growth(before, map_->items.weight());
  return !position.found;
}

bool ByteMap::erase(std::string_view key) {
  Invocation& invocation = map_->invocation;
  invocation.require_write("erase()");
  check_shape();
  const std::uint64_t before = map_->items.weight();
  const kv::Position position = map_->search(key);
  if (!position.found) return false;
  map_->items.erase(position.rank);
  if (map_->items.empty()) map_->catalog.remove(map_->name);
  ++map_->changes;
  invocation.map_growth += invocation.note_growth(before, map_->items.weight());
  return true;
}

void ByteMap::clear() {
  map_->invocation.require_write("clear()");
  map_->clear();
}

void ByteMap::keep_alive(std::shared_ptr<const void> object) const {
  map_->invocation.kept_alive.push_back(std::move(object));
}

void ByteMap::fail(const char* predicate) const {
  map_->invocation.refuse(CommandStatus::kFailed,
                          "map " + quoted_name(map_->name) + " " + predicate);
}

}  // namespace entity
}  // namespace annulus::statemachine
