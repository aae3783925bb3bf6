// Commands that wait until their key class has been read back from disk, in order, each with whom
// to answer. Takes memory while they wait.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "dataplane/transport.h"
#include "statemachine/batch.h"
#include "statemachine/on_demand.h"

namespace annulus::statemachine {

/// Whom the answers to a value, or to reads, go to.
struct Recipient {
  consensus::ValueId value;
  dataplane::Endpoint to;
  consensus::Instance instance{};  // as of which they are
  bool stale = false;              // they are to say so
};

struct PutOff {
  enum class Kind : std::uint8_t {
    kRead,
    kWrite,   // admitted by the session table
    kBlind,   // likewise, and answered already
    kRepeat,  // of one that waits as well: to get the same answer
    kAgain,   // executed before the state was read back: its answer is known
  };
  Kind kind{};
  bool replying = false;
  std::uint16_t index = 0;   // in its batch
  std::uint32_t growth = 0;  // see Route
  Moment moment;             // of its turn
  Recipient recipient;
  Command command;
};

class PutOffQueue {
 public:
  bool empty() const { return count_ == 0; }
  /// Copies the command. Returns the bytes that it takes.
  std::uint64_t push(const PutOff& item);
  /// Those of `earlier` go before all that are here.
  void prepend(PutOffQueue earlier);
  /// The first ones, as many as there are and fit. They stay until pop().
  std::uint32_t front(std::span<const PutOff*> into) const;
  /// Drops the first ones. Returns the bytes that they took.
  std::uint64_t pop(std::uint32_t count);

 private:
  struct Chunk {
    std::unique_ptr<std::byte[]> memory;
    std::uint32_t size = 0;
    std::uint32_t used = 0;
    std::uint32_t begin = 0;  // of its first item, where others were put before it
  };
  struct Place {
    std::size_t chunk = 0;
    std::uint32_t offset = 0;
  };
  const PutOff& at(Place& place) const;
  static std::uint32_t bytes_of(const PutOff& item);

  std::vector<Chunk> chunks_;
  Place first_;
  std::uint64_t count_ = 0;
};

}  // namespace annulus::statemachine
