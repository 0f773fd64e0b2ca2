import Testing

/// Tests that run real server processes on loopback. They are serialised because each starts its
/// own cluster, and timing assertions are unreliable when tests compete for the CPU.
@Suite("Clusters of real processes", .serialized)
struct ClusterTests {}
