/// Runs uploads concurrently, limited by count and by total size. The size limit is needed because
/// the request timeout is the same for 64 values of 1 KiB as for 64 values of 8 MiB.
package struct UploadWindow {
    static let maxBytes = 8 << 20

    let maxCount: Int

    package init(maxCount: Int = 256) { self.maxCount = maxCount }

    /// Returns when every upload that was started has completed. An item above `maxBytes` is
    /// uploaded alone.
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
            var (count, bytes, isOpen) = (0, 0, true)
            var waiting: (Item, Int)?
            while true {
                if isOpen, waiting == nil, count < maxCount {
                    waiting = next()
                    isOpen = waiting != nil
                }
                if isOpen, let (item, size) = waiting, count == 0 || bytes + size <= Self.maxBytes {
                    (count, bytes, waiting) = (count + 1, bytes + size, nil)
                    group.addTask { (item, size, await upload(item)) }
                    continue
                }
                guard let (item, size, outcome) = await group.next() else { return }
                (count, bytes) = (count - 1, bytes - size)
                if !completed(item, outcome) {
                    isOpen = false
                    group.cancelAll()
                }
            }
        }
    }
}
