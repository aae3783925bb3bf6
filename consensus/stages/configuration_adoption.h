// Moves an acceptor node from one configuration to the next (membership.h). The node learns of one
// as a chosen value, or from another node. With a log, it first makes the earlier accepts durable,
// then the configuration, and only then acts under it (T5b). The acceptor's stage owns this class,
// which alone changes the configuration that the node's roles share.
#pragma once

#include <optional>

#include "consensus/membership/address_book.h"
#include "consensus/membership/membership.h"
#include "consensus/stages/acceptor_outbox.h"

namespace annulus::consensus {

class ConfigurationAdoption {
 public:
  /// All of these outlive it.
  struct Peers {
    Configuration& configuration;
    Acceptor& acceptor;
    Coordinator& coordinator;
    Leadership& leadership;
    AcceptorSeat& seat;
    AcceptorAdmission& admission;
    AcceptorOutbox& outbox;
    JoinRequests& joins;
    Port& port;
    AcceptorLog* log;  // It may be null.
    dataplane::BufferPool& pool;
    dataplane::Counters<NodeCounter>& counters;
  };

  /// `addresses` override those in every configuration that it adopts.
  ConfigurationAdoption(const Peers& peers, const AddressBook& addresses);

  /// Notes the address of a node that asks to be admitted.
  void on_join(const Received& in);
  /// Tells the sender of a frame this node's configuration if that is newer, or asks for its one.
  void compare_epochs(const Received& in, Nanos now) {
    news_.on_frame(in, peers_.configuration, /*teach=*/true, now, peers_.outbox.effects());
  }
  /// Takes a Configuration message.
  void on_news(const Received& in, Nanos now);
  /// Whether a frame of Phase 1, of Phase 2 or of an election counts for this node. If the frame is
  /// of a later epoch, the node first tries to catch up.
  bool admits_vote(const Received& in, Nanos now);
  /// Begins to adopt a configuration that is chosen, if the acceptor has all instances before it.
  void adopt_chosen(Nanos now);
  /// Takes the next step of an adoption that waits for the log. Call it in every turn of the log.
  void on_durable(Nanos now);

  /// Whether a configuration is waiting for the log.
  bool is_writing() const { return adopting_.has_value(); }
  /// Whether the node knows of no configuration but its present one.
  bool is_idle() const { return !adopting_ && !newer_ && !has_chosen(); }
  /// Whether the next step can be taken at once.
  bool is_due() const {
    return adopting_ ? !is_logged_ && peers_.acceptor.storage().marked_durable() : has_chosen();
  }
  const ConfigurationBoard& board() const { return board_; }

 private:
  bool has_chosen() const { return peers_.acceptor.window().chosen_configuration() != nullptr; }
  bool may_skip_trimmed(const Received& in, Nanos now);
  void adopt(const Configuration& next, Nanos now);
  void switch_to(const Configuration& next, Nanos now);
  void begin_membership(Nanos now);
  void continue_membership(const Configuration& before, Nanos now);

  const Peers peers_;
  AddressBook addresses_;
  ConfigurationNews news_;
  ConfigurationBoard board_;
  std::optional<Configuration> newer_;     // It waits for the values that were decided before it.
  std::optional<Configuration> adopting_;  // It waits for the log.
  bool is_logged_ = false;                 // `adopting_` has been given to the log.
};

}  // namespace annulus::consensus
