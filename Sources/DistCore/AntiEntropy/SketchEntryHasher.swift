/// Computes the 64-bit ID of a (key, version) pair for set reconciliation. Each exchange uses a new
/// random salt, so collisions cannot be prepared in advance and do not persist.
package enum SketchEntryHasher {
    @inline(__always)
    package static func of(_ fingerprint: (low: UInt64, high: UInt64), salt: UInt64) -> UInt64 {
        FastHash.fold(fingerprint.low ^ salt, fingerprint.high ^ 0x589f_7f2d_41a3_b6c5)
    }
}
