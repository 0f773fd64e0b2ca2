import Testing

/// Tests that run real server processes on loopback. They are serialised because each starts its
/// own cluster on ports from the same range.
@Suite("Clusters of real processes", .serialized, CrashWatchTrait())
struct ClusterTests {}
