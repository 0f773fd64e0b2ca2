import Testing

/// Tests that run real server processes on loopback. They are serialised because each starts its
/// own cluster, and timing assertions are unreliable when many clusters compete for the CPU.
/// `Tests/Tools/test.sh` runs a few suites at once, each in its own process.
@Suite("Clusters of real processes", .serialized)
struct ClusterTests {}
