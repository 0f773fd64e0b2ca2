import GrepvineDistCore

/// Generates the indexes of the coded symbols that an entry maps to. Symbol i is chosen with
/// probability 1 / (1 + i/2), so symbol 0 always is ("Practical Rateless Set Reconciliation",
/// SIGCOMM 2024). The entry itself is the seed, so both replicas generate the same sequence.
///
/// Only floating-point operations that IEEE 754 defines exactly are used, so the result is the same
/// on every machine.
struct CodedSymbolIndexGenerator: Sendable {
    /// Index of the next symbol that the entry maps to.
    private(set) var index: UInt64 = 0
    private var state: UInt64

    /// A sentinel index beyond every symbol that is ever generated.
    private static let endIndex = UInt64(1) << 40

    init(_ entry: UInt64) { state = entry }

    /// Advances to the next symbol by inverse transform sampling: from index i, the probability of
    /// skipping all symbols up to j is ((i + 1.5) / (j + 1.5))².
    mutating func advance() {
        state = FastHash.fold(state ^ 0x9e37_79b9_7f4a_7c15, 0xda94_2042_e4dd_58b5)
        let uniform = (Double(state >> 11) + 1) * 0x1p-53
        let here = Double(index) + 1.5
        let distance = (here * (1 / uniform.squareRoot() - 1)).rounded(.up)
        index = distance < Double(Self.endIndex) ? index + max(1, UInt64(distance)) : Self.endIndex
    }
}
