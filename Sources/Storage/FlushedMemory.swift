/// The memory that a flush has taken out of a store. It is freed with the last reference, which
/// takes long enough to need another thread.
///
/// `@unchecked Sendable`: nothing reads or changes the contents.
package final class FlushedMemory: @unchecked Sendable {
    private let index: KeyIndex
    private let segments: [SegmentState]
    private let collections: CollectionRegistry

    init(index: consuming KeyIndex, segments: [SegmentState], collections: CollectionRegistry) {
        self.index = index
        self.segments = segments
        self.collections = collections
    }
}
