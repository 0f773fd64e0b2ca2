import GrepvineServer
import GrepvineTools

/// Settings for hinted handoff, anti-entropy repair, tombstone purging and scrubbing (periodic
/// checksum verification).
extension Setting {
    static let repair: [Setting] = [
        Setting(
            key: "hints.memory", .bytes(GrepvineServerConfiguration.hintMemoryRange),
            to: \.node.hints.memory, .limits,
            "Memory limit for hinted handoff (writes kept for unavailable replicas). Writes that "
                + "do not fit are left to anti-entropy repair."),
        Setting(
            key: "hints.memory_per_node", .bytes(GrepvineServerConfiguration.hintMemoryRange),
            to: \.node.hints.memoryPerNode, .limits, isStable: false,
            "Memory limit for the hints (missed writes) kept for any one replica."),
        Setting(
            key: "hints.age", .duration(GrepvineServerConfiguration.hintAgeRange),
            to: \.node.hints.maxAge, .limits, isStable: false,
            "How long to keep an undelivered hint (a write that a replica missed) before leaving "
                + "it to anti-entropy repair."),
        Setting(
            key: "repair.interval", .duration(GrepvineServerConfiguration.repairIntervalRange),
            to: \.node.repair.interval, .cluster, isStable: false,
            "Minimum interval between anti-entropy comparisons with each other replica. While "
                + "nothing differs it doubles, up to ten minutes."),
        Setting(
            key: "repair.bandwidth", .bytes(GrepvineServerConfiguration.repairBandwidthRange),
            to: \.node.repair.bandwidth, .limits,
            "Maximum bytes per second that this node fetches for anti-entropy repair."),
        Setting(
            key: "repair.purge", .duration(GrepvineServerConfiguration.purgeIntervalRange),
            to: \.node.repair.purgeInterval, .cluster,
            "How often to purge tombstones (deletion markers) that all replicas have. Purging "
                + "waits for unavailable replicas unless tombstones take too much memory."),
        Setting(
            key: "repair.scrub", .duration(GrepvineServerConfiguration.scrubIntervalRange),
            to: \.node.repair.scrubInterval, .storage, isStable: false,
            "Period over which the node verifies the checksums of all its data once, to detect "
                + "corruption."),
    ]
}
