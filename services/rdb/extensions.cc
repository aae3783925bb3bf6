#include "services/rdb/extensions.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

enum class ModuleTag : std::uint8_t { kEnd, kSigned, kUnsigned, kFloat, kDouble, kString };
enum class ArrayTag : std::uint8_t { kString, kInteger, kDouble, kShortString };

}  // namespace

void skip_module_data(Input& input) {
  std::string ignored;
  while (input.ok()) {
    switch (ModuleTag{input.byte()}) {
      case ModuleTag::kEnd:
        return;
      case ModuleTag::kSigned:
      case ModuleTag::kUnsigned:
        input.length();
        break;
      case ModuleTag::kFloat:
        input.bytes(4);
        break;
      case ModuleTag::kDouble:
        input.bytes(8);
        break;
      case ModuleTag::kString:
        input.string(ignored, Input::IfTooLong::kSkip);
        break;
      default:
        input.malformed("the data of a module has an unknown form");
    }
  }
}

void skip_array(Input& input) {
  std::string ignored;
  std::uint64_t left = input.length();
  if (input.length() != 0) input.length();  // the position of the next ARINSERT
  for (; left > 0 && input.ok(); --left) {
    input.length();  // the element's index
    const ArrayTag tag{input.byte()};
    if (tag == ArrayTag::kString || tag == ArrayTag::kShortString) {
      input.string(ignored, Input::IfTooLong::kSkip);
    } else if (tag == ArrayTag::kInteger || tag == ArrayTag::kDouble) {
      input.bytes(8);
    } else {
      input.malformed("an element of an array has an unknown form");
    }
  }
}

}  // namespace annulus::statemachine::kv::redis::rdb
