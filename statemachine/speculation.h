// Answers to reads that were worked out before their turn. While a value is being ordered, or the
// acceptors are asked how far the order has got, a replica that has nothing else to do executes the
// reads in it. Once the value is delivered they are answered at once, if nothing that they read was
// written since; else they are executed again. Part of the worker.
//
// Nothing leaves early, and no write is executed early.
// So whatever the order comes to be, there is nothing to take back.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/types.h"
#include "dataplane/buffer.h"
#include "statemachine/answers.h"
#include "statemachine/service.h"

namespace annulus::statemachine {

class Speculation {
 public:
  static constexpr std::uint32_t kValuesMax = 4;

  /// The answers to the first commands of a value.
  struct Early {
    consensus::ValueId value;
    std::uint8_t service = 0;
    std::uint32_t count = 0;  // of commands; 0: nothing is worked out
    Footprint read;           // by all of them
    dataplane::Slice memory;  // where the answers lie; kept from one value to the next
    Answers answers;
  };

  /// Whether it is worth its time: lately, most answers were of use.
  bool pays();
  /// A free place for the next value's answers, or null. keep() follows once they are there.
  Early* place();
  void keep(Early& early, const consensus::ValueId& value, std::uint32_t count);

  bool empty() const { return count_ == 0; }
  /// What is known of a value that was delivered, or null. end() follows.
  Early* find(const consensus::ValueId& value);
  void end(Early& early, bool used);
  /// The service is about to execute a command that writes.
  void on_write(std::uint8_t service, const Footprint& written);
  /// The state is about to change otherwise.
  void forget();

 private:
  std::array<Early, kValuesMax> early_;
  std::uint32_t count_ = 0;    // of places in use
  std::uint32_t refused_ = 0;  // for want of a place, since one was taken
  std::int32_t credit_ = 4;    // grows with what was of use
  std::uint32_t passed_ = 0;   // for want of credit
};

}  // namespace annulus::statemachine
