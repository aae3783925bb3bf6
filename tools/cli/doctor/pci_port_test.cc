// What `annulus doctor` says about the port of a server, on a machine laid out in a directory.
#include "tools/cli/doctor/pci_port.h"

#include "tools/cli/doctor/dpdk_drivers.h"
#include "tools/cli/doctor/fake_machine.h"
#include "tools/cli/doctor/nodes.h"

namespace annulus::doctor {
namespace {

constexpr const char* kTwoServers = R"(
[cluster]
id = 1
transport = "dpdk"
dissemination = "fanout"
[[servers]]
name = "server1"
nodes = ["acceptor1", "replica1"]
device = "01:00.0"
[[servers]]
name = "server2"
nodes = ["replica2"]
device = "01:00.0"
memory_mib = 4000
[[acceptors]]
id = 1
address = "192.0.2.1:4000"
[[replicas]]
id = 2
address = "192.0.2.1:4001"
[[replicas]]
id = 3
address = "192.0.2.2:4001"
)";

/// Starts with a sound machine: an Intel E810 port that is bound to vfio-pci, in IOMMU group 7.
class PciPortTest : public MachineTest {
 protected:
  PciPortTest() {
    add_port("0000:01:00.0", "vfio-pci");
    put("/sys/kernel/iommu_groups/7/type", "DMA-FQ");
    install_driver("net_ice", "* igb_uio | uio_pci_generic | vfio-pci");
    put("/firmware/intel/ice/ddp/ice.pkg", "");
  }
  void link(const std::string& name, const std::string& target) const {
    const std::filesystem::path path = root_ + name;
    std::filesystem::create_directories(path.parent_path());
    std::filesystem::remove(path);
    std::filesystem::create_symlink(target, path);
  }
  void add_port(const std::string& address, const std::string& driver) const {
    const std::string entry = "/sys/bus/pci/devices/" + address;
    put(entry + "/vendor", "0x8086");
    put(entry + "/device", "0x159b");
    put(entry + "/numa_node", "1");
    link(entry + "/driver", "../../drivers/" + driver);
    link(entry + "/iommu_group", root_ + "/sys/kernel/iommu_groups/7");
    link("/sys/kernel/iommu_groups/7/devices/" + address, root_ + entry);
  }
  void install_driver(const std::string& name, const std::string& modules) const {
    put("/pmds-23.0/librte_net_ice.so.23",
        "PMD_INFO_STRING= {\"name\": \"" + name + "\", \"kmod\": \"" + modules +
            "\", \"pci_ids\": [[32902, 5531, 65535, 65535]]}" + '\0');
  }
  void open_in_process(const std::string& file, std::string command_line) const {
    std::ranges::replace(command_line, ' ', '\0');
    put("/proc/42/cmdline", command_line + '\0');
    put("/proc/42/comm", command_line.c_str());
    link("/proc/42/fd/9", file);
  }
  static tools::Config config() { return tools::parse_config(kTwoServers, "test.toml").value(); }
  /// The finding about one part of server1.
  Finding found(const std::string& part, const std::string& name = "server1") const {
    const std::vector<Finding> all = check_nodes(machine_, config(), name);
    const std::string subject = (name.empty() ? "server1" : name) + ": " + part;
    EXPECT_EQ(std::ranges::count(all, subject, &Finding::subject), 1) << subject;
    const auto finding = std::ranges::find(all, subject, &Finding::subject);
    return finding == all.end() ? Finding{} : *finding;
  }
  static void expect_bad(const Finding& finding, const std::string& state, const std::string& fix) {
    EXPECT_EQ(finding.health, Health::kBad) << finding.state;
    EXPECT_NE(finding.state.find(state), std::string::npos) << finding.state;
    EXPECT_NE(finding.fix.find(fix), std::string::npos) << finding.fix;
  }
};

TEST_F(PciPortTest, TheNodesOfAServerHaveOnePort) {
  for (const char* name : {"server1", "acceptor1,replica1", "replica1"}) {
    for (const char* part : {"device", "driver", "firmware"}) {
      EXPECT_EQ(found(part, name).health, Health::kGood) << name << part;
    }
  }
  EXPECT_EQ(found("device").state, "0000:01:00.0 at NUMA node 1");
  EXPECT_EQ(found("driver").state, "net_ice");
}

TEST_F(PciPortTest, EachMemberOfABondIsChecked) {
  std::string text = kTwoServers;
  text.replace(text.find("01:00.0"), 7, "net_bonding0,mode=1,member=01:00.0,member=02:00.0");
  const tools::Config bonded = tools::parse_config(text, "test.toml").value();
  std::vector<Finding> devices = check_nodes(machine_, bonded, "server1");
  std::erase_if(devices, [](const Finding& each) { return each.subject != "server1: device"; });
  ASSERT_EQ(devices.size(), 2U);
  EXPECT_EQ(devices[0].health, Health::kGood);
  expect_bad(devices[1], "0000:02:00.0': this machine has no such PCI device", "dpdk-devbind.py");
  const HugepageNeeds needs = hugepage_needs(machine_, bonded, "server1");
  ASSERT_EQ(needs.size(), 1U) << "all are on the node of the first member";
  EXPECT_GT(needs.at(1), hugepage_needs(machine_, config(), "server1").at(1));
}

TEST_F(PciPortTest, AHalfBoundIommuGroupIsBad) {
  add_port("0000:01:00.1", "ice");
  expect_bad(found("device"), "IOMMU group with 0000:01:00.1", "--bind=vfio-pci 0000:01:00.1");
}

TEST_F(PciPortTest, AGroupThatAnotherProcessHasOpenIsBad) {
  open_in_process("/dev/vfio/70", "dpdk-testpmd");
  EXPECT_EQ(found("device").health, Health::kGood);
  open_in_process("/dev/vfio/7", "dpdk-testpmd");
  expect_bad(found("device"), "process 42 (dpdk-testpmd) has /dev/vfio/7 open", "stop that");
  open_in_process("/dev/vfio/noiommu-7", "annulus node --name server2");
  expect_bad(found("device"), "process 42 (annulus)", "stop that");
  EXPECT_EQ(found("device", "").health, Health::kGood) << "this machine may be server2";
}

TEST_F(PciPortTest, AServerThatRunsHoldsItsPortRightly) {
  for (const char* name : {"--name server1", "--name=acceptor1,replica1"}) {
    open_in_process("/dev/vfio/7", std::string("annulus node ") + name);
    EXPECT_EQ(found("device").health, Health::kGood);
    EXPECT_TRUE(found("device").state.ends_with("in use by its own process 42 (annulus)"));
    EXPECT_TRUE(hugepage_needs(machine_, config(), "server1").empty());
  }
}

TEST_F(PciPortTest, UioIsBadWhileTheIommuTranslatesOrAnotherProcessHasIt) {
  add_port("0000:01:00.0", "uio_pci_generic");
  expect_bad(found("device"), "IOMMU translates", "iommu=pt");
  put("/sys/kernel/iommu_groups/7/type", "identity");
  put("/sys/bus/pci/devices/0000:01:00.0/uio/uio3/name", "uio_pci_generic");
  EXPECT_EQ(found("device").health, Health::kGood);
  open_in_process("/dev/uio3", "dpdk-testpmd");
  expect_bad(found("device"), "/dev/uio3", "stop that");
}

TEST_F(PciPortTest, AVirtualFunctionDoesNotWorkWithGenericUio) {
  install_driver("net_iavf", "* igb_uio | vfio-pci");
  EXPECT_EQ(found("driver").health, Health::kGood);
  add_port("0000:01:00.0", "uio_pci_generic");
  expect_bad(found("driver"), "net_iavf does not work with uio_pci_generic", "--bind=vfio-pci");
}

TEST_F(PciPortTest, AnEnaPortIsWeakWithoutWriteCombining) {
  install_driver("net_ena", "* igb_uio | uio_pci_generic | vfio-pci");
  EXPECT_EQ(found("write combining").health, Health::kWeak);
  add_port("0000:01:00.0", "igb_uio");
  put("/sys/module/igb_uio/parameters/wc_activate", "0");
  EXPECT_EQ(found("write combining").health, Health::kWeak);
  put("/sys/module/igb_uio/parameters/wc_activate", "1");
  EXPECT_EQ(found("write combining").health, Health::kGood);
}

TEST_F(PciPortTest, WriteCombiningMattersOnlyForEnaWithLowLatencyQueues) {
  const auto findings_for = [this](const std::string& device) {
    std::string text = kTwoServers;
    text.replace(text.find("01:00.0"), 7, device);
    std::vector<Finding> all =
        check_nodes(machine_, tools::parse_config(text, "test.toml").value(), "server1");
    std::erase_if(all, [](const Finding& each) { return !each.subject.ends_with("combining"); });
    return all;
  };
  EXPECT_TRUE(findings_for("01:00.0").empty());
  install_driver("net_ena", "* igb_uio | uio_pci_generic | vfio-pci");
  put("/sys/module/igb_uio/parameters/wc_activate", "1");  // The port does not use this module.
  EXPECT_EQ(findings_for("01:00.0").at(0).health, Health::kWeak);
  EXPECT_EQ(findings_for("01:00.0,enable_llq=0").at(0).health, Health::kGood);
}

TEST_F(PciPortTest, AMissingDriverIsBadAndItsPackageIsNamed) {
  std::filesystem::rename(machine_.drivers, root_ + "/elsewhere");
  put("/pmds-23.0/librte_net_broken.so.23", "PMD_INFO_STRING= {\"pci_ids\": [[32902");
  expect_bad(found("driver"), "0x8086:0x159b", "apt install librte-net-e1000-23 ");
  expect_bad(found("driver"), "no driver", " librte-net-ice23");
  const PciPort port{"server1", "01:00.0", {"-d", root_ + "/elsewhere"}, {}};
  EXPECT_EQ(check_pci_port(machine_, port).at(1).state, "net_ice");
  put("/sys/bus/pci/devices/0000:01:00.0/vendor", "0x1077");
  expect_bad(found("driver"), "0x1077:0x159b", "librte-meta-net");
}

TEST_F(PciPortTest, TheInstalledDriversAreUnderstood) {
  if (dataplane::driver_directory().empty()) GTEST_SKIP() << "this build has no DPDK";
  const std::vector<std::filesystem::path> places = {dataplane::driver_directory()};
  EXPECT_EQ(find_dpdk_driver(places, 0x8086, 0x159b).value_or(DpdkDriver{}).name, "net_ice");
  EXPECT_EQ(find_dpdk_driver(places, 0x1af4, 0x1041).value_or(DpdkDriver{}).name, "net_virtio");
  EXPECT_FALSE(find_dpdk_driver(places, 0x8086, 0x29c0)) << "that is a host bridge";
}

TEST_F(PciPortTest, MissingIceFirmwareIsBad) {
  link("/firmware/intel/ice/ddp/ice.pkg", "ice-1.3.30.0.pkg");
  expect_bad(found("firmware"), "ice.pkg is missing", "apt install firmware-");
  const PciPort safe{"server1", "01:00.0,safe-mode-support=1", {}, {}};
  EXPECT_EQ(check_pci_port(machine_, safe).at(2).health, Health::kWeak);
  put("/firmware/intel/ice/ddp/ice.pkg.zst", "");
  EXPECT_EQ(found("firmware").health, Health::kWeak);
  put("/firmware/updates/intel/ice/ddp/ice.pkg", "");
  EXPECT_EQ(found("firmware").health, Health::kGood);
}

TEST_F(PciPortTest, HugepagesAreNeededAtThePortsNumaNodeForAllNodesOfTheServer) {
  if (dataplane::driver_directory().empty()) GTEST_SKIP() << "this build has no DPDK";
  const auto needs = [&](const char* name) { return hugepage_needs(machine_, config(), name); };
  EXPECT_GT(needs("server1").at(1), needs("replica1").at(1));
  EXPECT_EQ(needs("server2"), (HugepageNeeds{{1, 4000}}));
  EXPECT_EQ(needs(""), needs("server2")) << "both have the same port, so only one runs here";
}

}  // namespace
}  // namespace annulus::doctor
