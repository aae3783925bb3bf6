// A unit is what is stored and loaded by itself: one key class of a service that has a
// ClassStorage, or else a whole service. The first unit holds the answers of kSystemClass. The
// table never changes, and any thread may read it.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "statemachine/batch/batch_index.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine {

constexpr std::uint32_t kSystemUnit = 0;

class UnitTable {
 public:
  /// `services` are indexed by id, and outlive the table.
  explicit UnitTable(std::span<Service* const> services);

  std::uint32_t count() const { return static_cast<std::uint32_t>(names_.size()); }
  /// The unit of a class. What belongs to no service is in kSystemUnit.
  std::uint32_t unit_of(ClassId id) const {
    const Range& range = services_[service_of(id)];
    return range.first + (key_class_of(id) < range.classes ? key_class_of(id) : 0);
  }
  /// Null unless the service is stored by class.
  ClassStorage* storage(std::uint8_t service) const { return services_[service].storage; }
  bool is_whole_service(std::uint32_t unit) const { return key_class_of(name(unit)) == kWhole; }

  /// Identifies the unit on disk. It stays the same when other services are added.
  ClassId name(std::uint32_t unit) const { return names_[unit]; }
  std::optional<std::uint32_t> find(ClassId name) const;
  /// The units [first, end) whose names lie between two classes, both included.
  std::pair<std::uint32_t, std::uint32_t> between(ClassId first, ClassId last) const;
  /// For messages.
  static std::string describe(ClassId name);

 private:
  static constexpr std::uint32_t kWhole = kClassesMax - 1;
  struct Range {
    std::uint32_t first = kSystemUnit;
    std::uint32_t classes = 0;  // 0 unless it is stored by class
    ClassStorage* storage = nullptr;
  };

  std::vector<Range> services_ = std::vector<Range>(256);
  std::vector<ClassId> names_{kSystemClass};  // ascending
};

}  // namespace annulus::statemachine
