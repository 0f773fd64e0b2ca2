/// Runs uploads concurrently, limited by count and by total size. The size limit is needed because
/// the request timeout is the same for 64 values of 1 KiB as for 64 values of 8 MiB.
package struct UploadWindow {
    static let maxBytes = 8 << 20

    private let maxCount: Int
    private let allowsOvershoot: Bool

    /// - Parameter allowsOvershoot: Whether the last upload to start may take the total above
    ///   `maxBytes`, so that items of more than half that size still overlap.
    package init(maxCount: Int = 256, allowsOvershoot: Bool = false) {
        self.maxCount = maxCount
        self.allowsOvershoot = allowsOvershoot
    }

    /// Whether an item may start beside the uploads in flight. An empty window admits any size.
    func admits(size: Int, inFlight count: Int, bytes: Int) -> Bool {
        let fits = allowsOvershoot ? bytes < Self.maxBytes : bytes + size <= Self.maxBytes
        return count == 0 || count < maxCount && fits
    }

    /// Returns when every upload that was started has completed.
    ///
    /// - Parameters:
    ///   - next: Returns an item and its size in bytes, or nil to start no more uploads.
    ///   - upload: Uploads an item in a child task.
    ///   - completed: Receives each outcome. Returning false cancels the uploads in flight, whose
    ///     outcomes still arrive, and starts no more.
    package func run<Item: Sendable, Outcome: Sendable>(
        next: () -> (Item, Int)?, upload: @escaping @Sendable (Item) async -> Outcome,
        completed: (Item, Outcome) -> Bool
    ) async {
        await withTaskGroup(of: (Item, Int, Outcome).self) { group in
            var count = 0
            var bytes = 0
            var isOpen = true
            var waiting: (Item, Int)?
            while true {
                if isOpen, waiting == nil, count < maxCount {
                    waiting = next()
                    isOpen = waiting != nil
                }
                if isOpen, let (item, size) = waiting,
                    admits(size: size, inFlight: count, bytes: bytes)
                {
                    count += 1
                    bytes += size
                    waiting = nil
                    group.addTask { (item, size, await upload(item)) }
                    continue
                }
                guard let (item, size, outcome) = await group.next() else { return }
                count -= 1
                bytes -= size
                if !completed(item, outcome) {
                    isOpen = false
                    group.cancelAll()
                }
            }
        }
    }
}
