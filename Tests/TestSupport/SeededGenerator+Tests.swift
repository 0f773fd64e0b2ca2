import Glibc
package import GrepvineDistCore

extension SeededGenerator {
    /// The value of `TEST_SEED_OFFSET`, with which a run tries other cases than all earlier ones.
    private static let testSeedOffset: UInt64 = {
        guard let text = getenv("TEST_SEED_OFFSET").map({ String(cString: $0) }) else { return 0 }
        guard let offset = UInt64(text) else {
            fatalError("TEST_SEED_OFFSET is no number: \(text)")
        }
        return offset
    }()

    /// Creates the generator of a property test, whose claim holds for every seed.
    package init(testSeed: UInt64) { self.init(seed: testSeed &+ Self.testSeedOffset) }
}
