// The functions that the table of operations names, by the file that defines them. kv_codec.h says
// what each operation does.
#pragma once

#include "services/native/operation.h"

namespace annulus::statemachine::kv::native {

// strings.cc
void put(const Operation& op);
void read(const Operation& op);
void read_range(const Operation& op);
void read_length(const Operation& op);
void remove(const Operation& op);
void compare_and_set(const Operation& op);
void increment(const Operation& op);
void add_decimal(const Operation& op);
void write_range(const Operation& op);
void write_bit(const Operation& op);
void read_bit(const Operation& op);
void count_bits(const Operation& op);

// expiry.cc
/// The expiry time that the arguments of the operation ask for.
Expiry wanted_expiry(const Operation& op);
void expire(const Operation& op);
void read_and_expire(const Operation& op);
void compare_and_end(const Operation& op);
void read_expiry(const Operation& op);
void set_time(const Operation& op);
void set_offset(const Operation& op);
void read_clock(const Operation& op);
void report_status(const Operation& op);
void merge_times(const Merge& merge);
void merge_status(const Merge& merge);

// keys.cc
void exist(const Operation& op);
void read_many(const Operation& op);
void put_many(const Operation& op);
void remove_many(const Operation& op);
void move_or_copy(const Operation& op);
void read_versions(const Operation& op);
void check_versions(const Operation& op);
void merge_reads(const Merge& merge);

// databases.cc
void count(const Operation& op);
void count_expiring(const Operation& op);
/// The key spaces that an operation with kHasScope covers from level 2 on.
SpaceMask spaces_named_by(const KvCommand& command);
void clear(const Operation& op);
void scan(const Operation& op);
void merge_counts(const Merge& merge);
void merge_keys(const Merge& merge);

// change_operations.cc
void log_changes(const Operation& op);
void read_changes(const Operation& op);
void merge_changes(const Merge& merge);

// eviction_operations.cc
void set_eviction(const Operation& op);
void survey(const Operation& op);
void evict(const Operation& op);

}  // namespace annulus::statemachine::kv::native
