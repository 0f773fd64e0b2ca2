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

    static var seeds: [[UInt8]] { CommandSequence.ordinaryInputs.map { FuzzInput.seed(0, [$0]) } }

    /// Inserts a whole command, which keeps the following ones intact.
    static let dictionary = [String(repeating: "\0", count: CommandSequence.commandSize)]
}
