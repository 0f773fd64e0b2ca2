@testable import GrepvineFrontends
@testable import NodeTestSupport

/// Runs the first part as a `CommandSequence`.
enum CommandsTarget: FuzzTarget {
    static func run(_ input: FuzzInput) {
        // Three nodes are much slower than one, so few values of the options select them.
        let cluster = FuzzCluster.shared(
            FuzzCluster.Shape(hasThreeNodes: input.options >= 240, hasSmallChunks: true))
        let client = cluster.connect()
        let modes = CommandSequence.Mode.allCases
        let mode = modes[Int(input.options) % modes.count]
        _ = CommandSequence(input[0]).run(on: client, mode) { cluster.exchange() }
        cluster.advance(.milliseconds(2))
        cluster.close(client.session.id)
    }

    /// Each template after each extreme number has been stored, because coverage does not guide the
    /// fuzzer towards an overflow.
    static var seeds: [[UInt8]] {
        CommandSequence.ordinaryInputs.flatMap { (ordinary: [UInt8]) -> [[UInt8]] in
            CommandSequence.floats.indices.map { (shift: Int) -> [UInt8] in
                var input = ordinary
                input[CommandSequence.commandSize - 1] = UInt8(shift)
                return FuzzInput.seed(0, [input])
            }
        }
    }

    /// Inserts a whole command, which keeps the following ones intact.
    static let dictionary = [String(repeating: "\0", count: CommandSequence.commandSize)]
}
