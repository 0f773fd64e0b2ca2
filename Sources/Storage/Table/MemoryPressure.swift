/// What eviction contributes to the use of memory and to its thresholds. With the `RecordTable`, it
/// tells a component how scarce memory is.
///
/// Only eviction and writes change it, so it holds while other components move records.
struct MemoryPressure {
    let evictionMode: EvictionMode
    /// The memory of the eviction history and the ghost queue.
    let evictionTableBytes: Int
    /// The bytes of the chunks that await deletion, because `volatile-s3fifo` evicted their root.
    let orphanedBytes: Int
}
