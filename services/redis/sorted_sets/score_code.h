// The stored form of a score. Codes compare with memcmp() as their scores do, none is a prefix of
// another, and none begins with 0xff. Zero takes one byte, an integer below 256 two, and any score
// at most nine. The code of a negative score is that of its magnitude with all bits inverted.
#pragma once

#include <cstddef>
#include <string_view>

namespace annulus::statemachine::kv::redis {

constexpr std::size_t kScoreCodeBytesMax = 9;

// The first byte of the code of a magnitude is one of these:
//   0x80          zero
//   0x81, 0xfa    below 2^-40, or from 2^80 on; the double follows with its high byte first
//   0x82 to 0xf9  the exponent; the mantissa follows without its trailing zeros, seven bits in each
//                 byte, whose lowest bit is set if another byte follows

/// `score` is not NaN. Both zeros have the same code. Returns its end.
char* write_score_code(char* to, double score);
/// Reads the code that `text` begins with, and removes it from there.
double take_score_code(std::string_view& text);
/// The size of the code that `text` begins with.
std::size_t score_code_bytes(std::string_view text);

}  // namespace annulus::statemachine::kv::redis
