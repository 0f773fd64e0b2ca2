import GrepvineDataTypes
import GrepvineDistCore

/// The expected size of a reply.
package struct ReplyEstimate {
    package var bytes = 0
    /// The reads for which `bytes` holds only a guess.
    var guessed: [ReplySizes.Read] = []

    package init() {}
}

/// Recently measured sizes, from which the `ReplySizeEstimator` predicts those of replies.
package struct ReplySizes {
    /// A command on a key.
    struct Read: Hashable {
        let key: GrepvineKey
        let command: String
    }

    /// Chunked collections, because parsing a root is too slow for every read.
    var ofValues: [GrepvineKey: ValueSize] = [:]
    /// The replies to reads whose size cannot be estimated.
    private(set) var ofReads: [Read: Int] = [:]
    /// The guesses of the requests that have a reservation or wait for one.
    private var guesses: [MemoryHolder: [Read]] = [:]

    var expectsReplies: Bool { !guesses.isEmpty }

    mutating func expect(_ estimate: ReplyEstimate, for holder: MemoryHolder) {
        guesses[holder] = estimate.guessed
    }

    /// - Parameter size: The actual size of the reply; nil if the request failed.
    mutating func record(_ size: Int?, for holder: MemoryHolder) {
        for read in guesses.removeValue(forKey: holder) ?? [] { ofReads[read] = size }
    }

    mutating func sessionClosed(_ session: UInt64) {
        if expectsReplies { guesses = guesses.filter { $0.key.session != session } }
    }

    /// Forgets the measured sizes. Called every 100 ms, which bounds their number and their age.
    package mutating func forget() {
        ofValues = [:]
        ofReads = [:]
    }
}
