// The exchange's server. It has every command of the `annulus` program. The key-value store brings
// the Redis port, through which clients in other languages call the exchange.
#include "annulus/main.h"

#include "exchange.h"

int main(int argc, char** argv) {
  return annulus::main(argc, argv,
                       {annulus::entity_service<Exchange>("exchange"), annulus::kv_service()});
}
