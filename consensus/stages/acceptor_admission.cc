#include "consensus/stages/acceptor_admission.h"

namespace annulus::consensus {
namespace {

constexpr const char* kRemedy =
    ". This happens when their logs were restored from older copies. If that was intended, move "
    "this acceptor's directory away and start it with --join. If not, its log is intact: stop all "
    "nodes and put the newest logs back, or start this acceptor first with one that was not "
    "restored, and then the restored one with --join";

}  // namespace

AcceptorAdmission::AcceptorAdmission(const Configuration& configuration,
                                     const PortIdentity& identity, const AcceptorSeat& seat,
                                     Acceptor& acceptor, Coordinator& coordinator, AcceptorLog* log,
                                     const ReportError& report)
    : configuration_(configuration),
      identity_(identity),
      seat_(seat),
      window_(acceptor.window()),
      intake_(coordinator.intake()),
      report_(report),
      history_(configuration, acceptor, log),
      level_raise_(configuration, identity, coordinator) {}

/// The reason is reported first, because another thread may end the process once it sees failed().
void AcceptorAdmission::stop(const std::string& reason) {
  if (report_) report_("has stopped, because " + reason);
  fail();
}

/// An acceptor adopts a decided configuration before it counts its instance as chosen. So if it has
/// chosen values and no identity, its data is older than identities.
void AcceptorAdmission::note_founding() {
  // Epoch 0 is only the list of contacts in the config file, which says nothing about any data.
  if (configuration_.epoch > 0) founding_.learn(founding_of(configuration_));
  if (window_.chosen_below() > kFirstInstance) founding_.learn(kUnnamedFounding);
}

bool AcceptorAdmission::check_founding() {
  DCHECK(!failed());
  if (founding_.own() == kNoFounding) note_founding();
  if (!founding_.is_outvoted()) return true;
  stop(kOtherFounding);
  return false;
}

bool AcceptorAdmission::check_history(Nanos now, Effects& effects) {
  DCHECK(seat_.is_member());
  history_.tick(identity_.node, now, effects);
  if (const auto other = history_.check().take_conflict(); other && report_) {
    report_("the acceptor at " + dataplane::to_string(*other) +
            " holds other commands for the same instances, and is ignored");
  }
  if (history_.confirmed()) return true;
  if (history_.check().refusal() != HistoryCheck::Refusal::kNone) {
    stop(history_.check().describe_refusal() + kRemedy);
  }
  return false;
}

/// The level of the initial members is not judged, since a new cluster leaves it with its first
/// value.
bool AcceptorAdmission::check_level(const Configuration& members) {
  const VersionSupport& support = identity_.support;
  Versions versions = support.newest;  // An acceptor executes no service.
  versions.of[0] = members.versions.level();
  if (members.epoch == 1 || support.includes(versions)) return true;
  if (seat_.standing() != Standing::kRemoved && !failed()) {
    stop("the cluster " + *support.refusal(versions));
  }
  return false;
}

void AcceptorAdmission::raise_level(bool is_due, Nanos now, Effects& effects) {
  level_raise_.poll(is_due, now, effects);
  if (!is_due || !level_raise_.older_member() || failed()) return;
  stop(dataplane::to_string(*level_raise_.older_member()) + " runs an older release. The cluster " +
       old_level_advice(configuration_.versions));
}

}  // namespace annulus::consensus
