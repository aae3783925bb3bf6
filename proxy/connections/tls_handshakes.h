// The connections of a TLS port from accept() until their handshakes end. A handshake costs as
// much as hundreds of commands, so each turn of the proxy does only a few steps of them, and a
// connection that takes too long is closed. Only the proxy's first thread uses it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/udp/udp_socket.h"
#include "proxy/protocol/tls/tls_reloader.h"
#include "proxy/protocol/tls/tls_stream.h"
#include "proxy/state/counters.h"

namespace annulus::proxy {

/// Closes a client's socket such that the client can still read what was sent to it.
void close_after_refusal(int descriptor);

class TlsHandshakes {
 public:
  /// A step answers what a client has sent so far. A handshake usually takes two.
  static constexpr std::uint32_t kStepsPerTurn = 2;
  static constexpr Nanos kTimeout = 10 * kSecond;

  /// A connection whose handshake is complete. Whoever receives it owns the descriptor.
  struct Established {
    int descriptor;
    std::unique_ptr<TlsStream> stream;
  };

  /// `counters` outlives the result.
  static Result<std::unique_ptr<TlsHandshakes>> create(const TlsFiles& files,
                                                       dataplane::Counters<ProxyCounter>& counters);
  TlsHandshakes(const TlsHandshakes&) = delete;
  TlsHandshakes& operator=(const TlsHandshakes&) = delete;
  ~TlsHandshakes();

  /// Takes over a non-blocking socket that was just accepted.
  void add(int descriptor, Nanos now);
  /// Does one turn's steps, and returns the connections whose handshakes they have completed.
  std::vector<Established> poll(Nanos now);

  /// Readable while a step can be done.
  int wait_descriptor() const { return epoll_.get(); }
  /// When the oldest handshake times out.
  Nanos deadline() const;
  std::uint32_t size() const { return static_cast<std::uint32_t>(pending_.size()); }
  /// Whether the last turn used all of its steps.
  bool busy() const { return busy_; }
  const TlsReloader& reloader() const { return *reloader_; }

 private:
  struct Pending {
    int descriptor;
    Nanos deadline;
    std::unique_ptr<TlsStream> stream;  // null until the client has sent something
  };
  using Table = std::map<std::uint64_t, Pending>;  // by a rising id, so the oldest comes first

  TlsHandshakes(std::unique_ptr<TlsReloader> reloader, dataplane::Counters<ProxyCounter>& counters);
  bool begin_stream(Table::iterator entry, Nanos now);
  bool step(Table::iterator entry, Nanos now);
  bool watch(Table::iterator entry, int operation, std::uint32_t events);
  void refuse(Table::iterator entry, ProxyCounter counter, const std::string& reason, Nanos now);
  void drop(Table::iterator entry, ProxyCounter counter);
  void forget(Table::iterator entry);

  const std::unique_ptr<TlsReloader> reloader_;
  dataplane::Counters<ProxyCounter>& counters_;
  const dataplane::Descriptor epoll_;  // level-triggered, so it serves the ready ones in turn
  Table pending_;
  std::uint64_t id_next_ = 0;
  bool busy_ = false;
  Nanos log_again_at_ = 0;
};

}  // namespace annulus::proxy
