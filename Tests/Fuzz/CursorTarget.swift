@testable import NodeTestSupport

/// Changes a cursor or session token behind its seal, and sends it to the node that issued it.
///
/// The options select the request. The first part has pairs of an offset and the index of a
/// boundary value to store there. The second part is combined with the contents by XOR, and the
/// third is appended.
enum CursorTarget: FuzzTarget {
    /// libFuzzer calls the target on one thread.
    private nonisolated(unsafe) static var forger = CursorForger()
    private nonisolated(unsafe) static var inputs = 0

    static func run(_ input: FuzzInput) {
        inputs += 1
        if inputs.isMultiple(of: 200) { forger = CursorForger() }
        let use = forger.uses[Int(input.options) % forger.uses.count]
        let edits = input[0]
        let numbers = CursorForger.boundaries
        var contents = use.contents
        for index in stride(from: 1, to: edits.count, by: 2) {
            let offset = Int(edits[index - 1]) % contents.count
            let number = numbers[Int(edits[index]) % numbers.count]
            CursorForger.store(number, at: offset, in: &contents)
        }
        for (index, mask) in zip(use.contents.indices, input[1]) { contents[index] ^= mask }
        _ = forger.send(use, contents: contents + input[2])
    }

    /// Each seed sets a number to 1 and the next to a boundary value, because coverage does not
    /// guide the fuzzer towards an overflow. In every format the numbers follow one byte.
    static var seeds: [[UInt8]] {
        var seeds: [[UInt8]] = []
        for (number, use) in forger.uses.enumerated() {
            seeds.append(FuzzInput.seed(UInt8(number), [[], [0, 0, 0, 0], []]))
            for offset in stride(from: 1, to: min(use.contents.count, 128), by: 8) {
                for boundary in CursorForger.boundaries.indices {
                    let edits: [UInt8] = [UInt8(offset), 1, UInt8(offset + 8), UInt8(boundary)]
                    seeds.append(FuzzInput.seed(UInt8(number), [edits]))
                }
            }
        }
        return seeds
    }

    static let dictionary: [String] = []
}
