#include "dataplane/dpdk/hang_detector.h"

#include <gtest/gtest.h>

#include <initializer_list>
#include <string>

namespace annulus::dataplane {
namespace {

using Port = PortActivity;

/// The first verdict on a port whose `moving` totals grow in every `period`th sample.
std::string verdict_on(std::initializer_list<std::uint64_t Port::*> moving, bool link_up = true,
                       int period = 1) {
  HangDetector detector;
  Port port;
  for (int sample = 0; sample < 1'000; ++sample) {
    for (const auto total : moving) port.*total += sample % period == 0 ? 1 : 0;
    if (const char* const symptom = detector.check(port, link_up)) return symptom;
  }
  return "";
}

TEST(HangDetector, AnIdlePortIsSound) {
  EXPECT_EQ(verdict_on({}), "");
  EXPECT_EQ(verdict_on({&Port::rx_polls}), "");
}

TEST(HangDetector, APortWhoseCableIsCutIsSound) {
  EXPECT_EQ(verdict_on({&Port::rx_polls, &Port::tx_offers}, false), "");
  EXPECT_EQ(verdict_on({&Port::rx_polls, &Port::tx_offers, &Port::tx_frames}, false), "");
  // Behind the switch, the cut leaves the link up.
  EXPECT_EQ(verdict_on({&Port::rx_polls, &Port::tx_offers, &Port::tx_frames, &Port::sent}), "");
}

TEST(HangDetector, FramesThatPileUpForLackOfPollsOrBuffersAreNoFaultOfThePort) {
  EXPECT_EQ(verdict_on({&Port::arrived}), "");
  EXPECT_EQ(verdict_on({&Port::arrived, &Port::rx_polls, &Port::no_buffer}), "");
}

TEST(HangDetector, RareFramesThatTheCardKeepsForItselfDoNotAddUp) {
  EXPECT_EQ(verdict_on({&Port::arrived, &Port::rx_polls}, true, 60), "");
}

TEST(HangDetector, EachDirectionThatStallsIsFound) {
  EXPECT_EQ(verdict_on({&Port::tx_offers, &Port::rx_frames}), "it takes no frames to send");
  EXPECT_EQ(verdict_on({&Port::tx_offers, &Port::tx_frames}, true, 2),
            "it neither sends the frames in its queue nor receives any");
  EXPECT_EQ(verdict_on({&Port::arrived, &Port::rx_polls, &Port::tx_frames, &Port::sent}, true, 2),
            "frames arrive, but it delivers none");
}

TEST(HangDetector, ADeviceThatStopsAnsweringIsFoundWhateverItsLink) {
  HangDetector detector;
  for (std::uint32_t i = 1; i < HangDetector::kSymptomsMin; ++i) {
    EXPECT_EQ(detector.check(std::nullopt, false), nullptr);
  }
  EXPECT_NE(detector.check(std::nullopt, false), nullptr);
}

TEST(HangDetector, APortThatReceivesIsSoundEvenIfItDoesNotCountWhatItSends) {
  EXPECT_EQ(verdict_on({&Port::rx_polls, &Port::rx_frames, &Port::arrived, &Port::tx_offers,
                        &Port::tx_frames}),
            "");
}

TEST(HangDetector, NothingNeedsToBeDeliveredWhileTheLinkIsDown) {
  EXPECT_EQ(verdict_on({&Port::arrived, &Port::rx_polls}, false), "");
}

TEST(HangDetector, MissedAnswersDoNotAddUpIfTheDeviceAnswersInBetween) {
  HangDetector detector;
  for (std::uint32_t i = 0; i < 2 * HangDetector::kSymptomsMin; ++i) {
    EXPECT_EQ(detector.check(std::nullopt, true), nullptr);
    EXPECT_EQ(detector.check(Port{}, true), nullptr);
  }
}

}  // namespace
}  // namespace annulus::dataplane
