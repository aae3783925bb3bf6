#include "statemachine/services/kv/redis/lua/power_operator.h"

#include <link.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <span>
#include <string_view>
#include <utility>

#include "dataplane/result.h"
#include "statemachine/services/kv/redis/lua/rounded_math.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

using PowerFunction = double (*)(double, double);

thread_local Machine* power_payer = nullptr;
/// It is stored before the import is replaced, which pairs with the load in power_for_lua().
std::atomic<PowerFunction> original_power = nullptr;

double power_for_lua(double base, double exponent) {
  return power_payer != nullptr ? rounded_power(*power_payer, base, exponent)
                                : original_power.load()(base, exponent);
}

template <typename Object>
Object* object_at(std::uintptr_t address) {
  return reinterpret_cast<Object*>(address);  // NOLINT(performance-no-int-to-ptr)
}

/// A shared library or the program, as the dynamic linker has loaded it.
class LoadedObject {
 public:
  static LoadedObject containing(const void* address) {
    LoadedObject object;
    auto visit = [&](const dl_phdr_info& info) {
      object.base_ = info.dlpi_addr;
      object.segments_ = {info.dlpi_phdr, info.dlpi_phnum};
      return object.has_in_segment(PT_LOAD, reinterpret_cast<std::uintptr_t>(address));
    };
    const auto call = [](dl_phdr_info* info, std::size_t /*bytes*/, void* erased) {
      return (*static_cast<decltype(visit)*>(erased))(*info) ? 1 : 0;
    };
    CHECK(dl_iterate_phdr(call, &visit) == 1);
    return object;
  }

  /// The address of the pointer through which it calls a function, or 0 if it does not import that.
  std::uintptr_t find_import(std::string_view name) const {
    const auto* const symbols = object_at<const Elf64_Sym>(dynamic_value(DT_SYMTAB));
    const auto* const names = object_at<const char>(dynamic_value(DT_STRTAB));
    for (const auto& [table, bytes] : {std::pair{DT_JMPREL, DT_PLTRELSZ}, {DT_RELA, DT_RELASZ}}) {
      for (const Elf64_Rela& entry : std::span(object_at<const Elf64_Rela>(dynamic_value(table)),
                                               dynamic_value(bytes) / sizeof(Elf64_Rela))) {
        const std::uint64_t type = ELF64_R_TYPE(entry.r_info);
        if (type != R_X86_64_JUMP_SLOT && type != R_X86_64_GLOB_DAT) continue;
        if (name == names + symbols[ELF64_R_SYM(entry.r_info)].st_name) {
          return base_ + entry.r_offset;
        }
      }
    }
    return 0;
  }

  /// The dynamic linker may have made the pointer's page read-only.
  void replace_import(std::uintptr_t address, PowerFunction function) const {
    const auto page_bytes = static_cast<std::uintptr_t>(sysconf(_SC_PAGESIZE));
    const std::uintptr_t page = address / page_bytes * page_bytes;
    const bool is_protected = has_in_segment(PT_GNU_RELRO, page + page_bytes - 1);
    CHECK(!is_protected ||
          mprotect(object_at<void>(page), page_bytes, PROT_READ | PROT_WRITE) == 0);
    std::atomic_ref(*object_at<PowerFunction>(address)).store(function);
    CHECK(!is_protected || mprotect(object_at<void>(page), page_bytes, PROT_READ) == 0);
  }

 private:
  bool has_in_segment(std::uint32_t type, std::uintptr_t address) const {
    return std::ranges::any_of(segments_, [&](const Elf64_Phdr& segment) {
      return segment.p_type == type && address - (base_ + segment.p_vaddr) < segment.p_memsz;
    });
  }

  /// Returns 0 if the dynamic section lacks the tag. glibc has made the addresses absolute.
  std::uintptr_t dynamic_value(std::int64_t tag) const {
    const auto dynamic = std::ranges::find(segments_, Elf64_Word{PT_DYNAMIC}, &Elf64_Phdr::p_type);
    if (dynamic == segments_.end()) return 0;
    const auto* entry = object_at<const Elf64_Dyn>(base_ + dynamic->p_vaddr);
    while (entry->d_tag != DT_NULL && entry->d_tag != tag) ++entry;
    return entry->d_tag == tag ? entry->d_un.d_val : 0;
  }

  std::uintptr_t base_ = 0;
  std::span<const Elf64_Phdr> segments_;
};

bool redirect_power_operator() {
  lua_State* const state = luaL_newstate();
  // The compiler computes this power, which makes the dynamic linker fill in the import.
  CHECK(state != nullptr && luaL_loadstring(state, "return 3^3") == 0);
  // Unlike the address of a function, that of a constant text is always inside the library.
  const LoadedObject library = LoadedObject::containing(lua_typename(state, LUA_TNIL));
  lua_close(state);
  const std::uintptr_t address = library.find_import("pow");
  if (address == 0) return false;
  original_power.store(*object_at<PowerFunction>(address));
  library.replace_import(address, power_for_lua);
  return true;
}

}  // namespace

PowerOperatorScope::PowerOperatorScope(Machine& machine) {
  static const bool kIsRedirected = redirect_power_operator();
  CHECK(kIsRedirected && "scripts need the shared C library; link the program without -static");
  power_payer = &machine;
}

PowerOperatorScope::~PowerOperatorScope() { power_payer = nullptr; }

}  // namespace annulus::statemachine::kv::redis::lua
