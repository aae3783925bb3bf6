// What a replica has not read back from its disk yet, and what waits for it. It executes from the
// start: a command whose key class is missing is put off, and executed once that class is here and
// all that came before it there; others go on. The class asked for last comes first.
//
// Rules:
// - Within a class commands are executed in order. Between classes the order does not matter, which
//   the service answers for (OnDemandState::classes_of). A command with several classes, one of
//   them missing, waits for these, and everybody after it.
// - What concerns the state as a whole waits until all is here. But clocks move on, and each class
//   follows in its turn.
// - Whether there is room for a write cannot be told while others wait, unless there is enough for
//   all of them. Otherwise all is read back first.
// - A class is as of its position. Up to the last of these, commands are executed again, each on
//   the classes that have not seen it. What they were answered is known.
// - What an order log tells of (old_commands.h) is executed in its turn once all is here, or before
//   that, if somebody waits for it. A new command waits for the old ones on its keys; in a class
//   with which the clock has to do, for all of them there.
// - Where old commands may lack room, all classes follow the clock in step with them: what ends
//   makes room.
// - One that waits for old ones on its only key steps aside, and its class goes on: whatever has to
//   come after it waits for the same old ones. With the last of these it is first in line again.
// - A blind write is answered when it is put off: it is ordered, there is room for it, and whoever
//   could see that it is not executed yet waits behind it. Nothing is read sooner for its sake.
//   That ends while much waits, so that clients cannot outrun the restore.
// - Nothing of a class that turns out to be damaged is executed: the replica fetches the state of
//   another one.
//
// Part of the worker.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "statemachine/old_commands.h"
#include "statemachine/on_demand.h"
#include "statemachine/owned_service.h"
#include "statemachine/put_off.h"
#include "statemachine/recovery_modes.h"
#include "statemachine/saved_answers.h"

namespace annulus::statemachine {

class OnDemandRestore {
 public:
  /// `bytes_max`: of commands that wait. `stored` and `answers` are null where all of the state is
  /// here.
  OnDemandRestore(std::unique_ptr<StoredSegments> stored, std::unique_ptr<SavedAnswers> answers,
                  const std::vector<Service*>& services, std::uint64_t bytes_max,
                  const RecoveryMode& mode);

  /// Whether nothing new is to be executed now.
  bool holds_all() const { return mode_.whole && (old_ == nullptr ? missing_ : unread_) != 0; }

  /// Whether commands of that instance are executed again: see effect_of().
  bool again(consensus::Instance instance) const { return instance <= answered_; }
  const SavedAnswers& answers() const { return *answers_; }

  /// Goes over an order log: add_old() for each of its values, then the commands of it as they are
  /// ordered, then end_old().
  void begin_old();
  void add_old(const OldCommands::Value& value);
  void add_old(bool awaited, std::span<const Touch> touches);
  void end_old();
  /// How many old commands are still to be executed.
  std::uint32_t old_left() const { return old_ == nullptr ? 0 : old_->left(); }
  const OldCommands& old() const { return *old_; }
  /// The next value with commands to be executed; null: there are `most` on their way, or those in
  /// their turn that may be, or nothing can be done about others now.
  const OldCommands::Value* ask_old(std::size_t in_turn_most, std::size_t most);
  struct OldValue {
    std::uint32_t index = 0;
    bool in_turn = false;  // all that is older is executed before it
  };
  const OldValue& asked_last() const { return asked_.back(); }
  /// One has come; those in their turn come in the order of asking.
  OldValue take_old(consensus::Instance instance);
  /// Whether an old command can be executed before its turn.
  bool may_overtake(std::uint32_t number) { return may_be_pulled(number, nullptr); }
  /// Between these, clocks are as of the old commands whose turn it is.
  void enter_old();
  void leave_old();
  /// The classes that one touches are brought up to that, too.
  void prepare_old(std::uint32_t number);
  /// One was that lets a clock move on.
  void pass_tick(std::uint8_t service);
  void old_executed(std::uint32_t number);
  /// What could be executed of that one was.
  void old_passed(const OldValue& value);
  /// How often a clock has moved on since the state was written.
  std::size_t ticks(std::uint8_t service) const { return domains_[service]->ticks.size(); }
  /// The classes that a part of an old command is to be executed on; none: it has been on all.
  std::optional<KeyClasses> unseen(const AtomicCommand& command, consensus::Instance instance);
  /// Old values cannot be had any more.
  void lose_old() { fail("the acceptors have given up what came after it"); }
  enum class Effect : std::uint8_t {
    kNone,   // all classes have seen it
    kNow,    // to be executed on `classes`
    kLater,  // to be put off
    kWaits,  // it cannot be told, or done, yet: what is missing is read next
  };
  Effect effect_of(const AtomicCommand& command, consensus::Instance instance, KeyClasses& classes);
  /// The service's, if it is read back by class.
  OnDemandState* state(std::uint8_t service) {
    Domain* const domain = this->domain(service);
    return domain == nullptr ? nullptr : domain->state;
  }
  /// The same, if its classes are as of different instances.
  OnDemandState* uneven_state(std::uint8_t service) {
    Domain* const domain = this->domain(service);
    return domain == nullptr || !domain->by_class ? nullptr : domain->state;
  }

  /// Whether a command lets the clock of its service move on; it is executed by move_on().
  bool moves_on(const Command& command) {
    OnDemandState* const state = this->state(command.header->service);
    return state != nullptr && command.header->flags == 0 && state->moves_on(command);
  }
  void move_on(const Command& command, consensus::Instance instance, Replies& replies);

  /// Whether a command can be executed now, or put off. Otherwise what it waits for is read next.
  /// Several may be taken before the first of them is executed.
  bool takes(const Command& command);
  /// Those that were taken until now are executed, or are asked about again.
  void begin_group() { taken_growth_ = 0; }
  /// Whether a part of an atomic group can be executed now. Otherwise as above. `growth`: of the
  /// parts before it, to which this one's is added.
  bool takes(const AtomicCommand& part, std::uint64_t& growth);
  /// The class for which the command has to be put off that takes() or effect_of() was asked about
  /// last.
  std::optional<std::uint32_t> late() const { return late_; }
  /// Whether that one, which is late, is to be answered at once.
  bool acknowledges() const { return acknowledges_; }
  void forget_late() { late_.reset(); }
  void put_off(std::uint8_t service, const PutOff& item);
  void want_all() { all_wanted_ = true; }
  /// The classes that effect_of() was asked about last are read next.
  void want(std::uint8_t service) { want_classes(*domain(service)); }

  enum class Step : std::uint8_t {
    kWorking,
    kExecute,  // waiting() is to be executed, as far as wanted, and popped
    kResting,  // all is here, and some is still to be executed again
    kWhole,
    kFailed,
  };
  /// Reads or installs a segment, or finds what has waited for one. `executed`: the last instance.
  Step step(consensus::Instance executed);
  /// Commands of one service that are to be executed now, in order.
  std::uint32_t waiting(std::span<const PutOff*> into);
  std::uint8_t waiting_service() const { return current_.service; }
  KeyClasses waiting_class() const { return {current_.key_class, current_.key_class}; }
  void pop(std::uint32_t count);

  /// Somebody waits for something that is not here, and everybody behind.
  bool blocks() const { return all_wanted_ || blocks_ || holds_all(); }
  /// So much waits that it is a load, and will grow unless restoring gets ahead of it.
  bool crowded() const { return bytes_ >= 1u << 20; }
  std::uint32_t missing() const { return missing_; }
  /// Of segments that are not installed yet.
  std::uint64_t bytes_missing() const { return bytes_missing_; }
  /// That were put off, and are not executed yet.
  std::uint64_t commands_waiting() const { return commands_waiting_; }
  bool whole() const { return missing_ == 0 && old_left() == 0; }
  const Status& status() const { return status_; }

 private:
  struct KeyClass {
    consensus::Instance position{};
    std::vector<std::uint32_t> stored;  // places in the list of stored segments
    std::vector<SegmentId> installed;
    PutOffQueue waiting;
    std::map<std::uint32_t, PutOffQueue> aside;  // by key
    std::size_t tick = 0;                        // the first that it has not seen
    std::uint64_t asked = 0;                     // for it last, as a turn; 0: never
    bool missing = false;                        // or commands of it still wait
    bool unread = false;                         // it is missing itself
    bool held = false;                           // what waits first waits for an old command
    bool clocked = false;                        // what is old there goes before all that is new
  };
  /// The clock moved on.
  struct Tick {
    consensus::Instance instance{};
    Moment moment;
  };
  struct Domain {
    OwnedService* service = nullptr;
    OnDemandState* state = nullptr;
    std::vector<KeyClass> classes;
    std::vector<Tick> ticks;    // since the start, or in the order log
    std::size_t old_ticks = 0;  // so many were before the old commands whose turn it is
    Moment begun;               // before them all
    Moment present;             // while the clock is as of an old one
    bool by_class = false;      // read back class by class
    std::uint64_t growth = 0;   // of the commands that wait
  };
  struct Ref {
    std::uint8_t service = 0;
    std::uint32_t key_class = 0;
  };
  KeyClass& class_of(const Ref& ref) { return domains_[ref.service]->classes[ref.key_class]; }
  Domain* domain(std::uint8_t service) {
    return service < domains_.size() ? domains_[service].get() : nullptr;
  }
  bool find_classes(Domain& domain, const Command& command);
  bool any_missing(const Domain& domain) const;
  bool want_classes(Domain& domain);
  bool has_room(const Domain& domain, const Command& command, std::uint64_t growth = 0);
  std::optional<Ref> most_wanted(bool unread_first);
  bool choose();
  Domain& make_domain(std::size_t service);
  void close(KeyClass& key_class, std::size_t tick);
  bool waits_for_old(Domain& domain, std::uint8_t service, const Command& command, bool awaited);
  bool waits_for_old(std::uint8_t service);
  bool held_by_old(const PutOff* next);
  bool step_aside(const PutOff& next);
  void step_back(Domain& domain, const Touch& key);
  void pull_for_newest();
  void pull(const Touch& key, std::uint32_t first);
  bool may_be_pulled(std::uint32_t number, const Touch* key);
  void catch_up(Domain& domain, std::uint32_t key_class);
  void read_ahead();
  Step read();
  Step install(std::span<const std::byte> bytes);
  Step follow();
  Step finish();
  Step fail(const std::string& why);

  const std::unique_ptr<StoredSegments> stored_;
  const std::unique_ptr<SavedAnswers> answers_;
  const consensus::Instance answered_;
  const std::vector<Service*>& services_;
  const std::uint64_t bytes_max_;
  const RecoveryMode mode_;
  std::vector<std::unique_ptr<Domain>> domains_;  // by service; null: all of it is here
  std::uint32_t missing_ = 0;                     // classes
  std::uint32_t unread_ = 0;                      // of them
  std::uint32_t classes_read_ = 0;
  std::uint64_t bytes_ = 0;  // of what waits
  std::uint64_t commands_waiting_ = 0;
  std::uint64_t bytes_missing_ = 0;

  std::vector<std::uint32_t> classes_;  // of the command that was asked about last
  std::optional<std::uint32_t> late_;
  std::uint32_t growth_ = 0;        // of the same
  bool acknowledges_ = false;       // the same
  std::uint64_t taken_growth_ = 0;  // of those that are to be executed now

  std::uint64_t turn_ = 0;   // of commands that were put off
  bool blocks_ = false;      // a command waits for some classes, and everybody behind it
  bool all_wanted_ = false;  // the same, for all of them

  std::unique_ptr<OldCommands> old_;  // null: there is no order log
  bool recalling_ = false;            // it is being gone over
  bool in_turn_ = false;              // new commands wait for all old ones
  struct Pull {
    std::uint32_t value = 0;
    bool told = false;  // by next_old()
  };
  std::vector<Pull> pulls_wanted_;  // values that are wanted before their turn
  std::uint32_t pulled_ = 0;        // how many were, in all
  std::multimap<consensus::Instance, Touch> keys_aside_;  // by the command that waits
  std::uint32_t next_value_ = 0;  // the first whose turn next_old() has not told
  std::deque<OldValue> asked_;
  std::size_t in_turn_asked_ = 0;  // of them
  std::vector<Touch> touches_;     // of one command

  enum class Stage : std::uint8_t { kIdle, kReading, kExecuting };
  Stage stage_ = Stage::kIdle;
  Ref current_;                    // the class that is being read, or whose commands are executed
  std::uint32_t begun_ = 0;        // of its segments
  std::optional<Ref> ahead_;       // the class that is read next
  std::uint32_t begun_ahead_ = 0;  // of its segments
  bool chose_unread_ = false;      // the last time
  Status status_;
};

}  // namespace annulus::statemachine
