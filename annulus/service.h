// For authors of replicated services. Start with EntityService, in statemachine/entity_service.h.
// StateMachine keeps its state in ordinary containers, and Service manages its own memory. Like all
// headers of annulus/, it leaves no macro behind.
#pragma once

#if __cplusplus < 202002L  // unlike #error, this ends the compilation: one error, not hundreds
#include "Annulus needs C++20 or later: compile with GCC 16 and -std=c++23"
#endif

#pragma push_macro("CHECK")
#pragma push_macro("DCHECK")
#undef CHECK
#undef DCHECK

#include "dataplane/result.h"
#ifndef CHECK  // whoever includes this had that before
#define CHECK(condition) \
  ((condition) ? (void)0 : ::annulus::check_failed(#condition, __FILE__, __LINE__))
#define DCHECK(condition) ((void)sizeof(!!(condition)))
#endif

#include "dataplane/hash.h"
#include "dataplane/wire_int.h"
#include "statemachine/batch.h"
#include "statemachine/class_storage.h"
#include "statemachine/entity_service.h"
#include "statemachine/owned_service.h"
#include "statemachine/quoted_arguments.h"
#include "statemachine/segment.h"
#include "statemachine/service.h"
#include "statemachine/state_machine.h"
// No part of this, but they use the macros, and may be included after it.
#include "dataplane/buffer.h"
#include "dataplane/counters.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"

#pragma pop_macro("DCHECK")
#pragma pop_macro("CHECK")

namespace annulus {

using dataplane::hash_bytes;
using statemachine::Access;
using statemachine::ClassStorage;
using statemachine::ClassSummary;
using statemachine::Command;
using statemachine::CommandStatus;
using statemachine::ContentHash;
using statemachine::EffectSink;
using statemachine::EntityService;
using statemachine::Footprint;
using statemachine::OwnedService;
using statemachine::quote_arguments;
using statemachine::Replies;
using statemachine::SegmentHeader;
using statemachine::SegmentId;
using statemachine::SegmentStore;
using statemachine::Service;
using statemachine::ServiceVersions;
using statemachine::StateMachine;
using statemachine::StateReader;
using statemachine::StateWriter;
using statemachine::unquote_arguments;

}  // namespace annulus
