import GrepvineDistCore

/// The items of a sorted batch that belong to one chunk.
struct ChunkRun {
    let chunk: Int
    /// The positions of the items in their batch.
    let items: Range<Int>

    /// Divides the positions of a sorted batch by chunk, in ascending order.
    ///
    /// - Parameter chunk: Returns the chunk of the item at a position.
    static func runs(of positions: Range<Int>, by chunk: (Int) -> Int) -> [ChunkRun] {
        var runs: [ChunkRun] = []
        var start: Int = positions.lowerBound
        while start < positions.upperBound {
            let index: Int = chunk(start)
            let end: Int = (start + 1..<positions.upperBound).partitionPoint { chunk($0) == index }
            runs.append(ChunkRun(chunk: index, items: start..<end))
            start = end
        }
        return runs
    }
}
