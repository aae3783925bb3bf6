// The linker keeps the first copy of an inline function that it loads, and a copy from an
// unoptimized unit would slow down every command. Programs that link libannulus.a therefore pass
// --undefined=annulus_optimized_units. The references below then load the optimized units, which
// come first in the archive, before any other.

#include "proxy/protocol/users/password.h"
#include "services/entity/entity_engine.h"

namespace annulus::tools {

/// One function of each optimized unit that no other one calls. Any function will do.
struct OptimizedUnits {
  decltype(&proxy::read_password) of_proxy = proxy::read_password;
  decltype(&statemachine::make_entity_engine) of_entities = statemachine::make_entity_engine;
};

extern "C" const OptimizedUnits annulus_optimized_units{};

}  // namespace annulus::tools
