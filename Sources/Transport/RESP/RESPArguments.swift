/// The location of one argument: its byte offset from the start of the command, and its length.
package struct RESPPlace: Sendable {
    let offset: UInt32
    let count: UInt32
}

/// The arguments of one RESP command, starting with the command name. They point into the input
/// buffer and are valid until the buffer or the decoder changes.
package struct RESPArguments: RandomAccessCollection {
    private let start: UnsafeRawPointer
    private let places: UnsafeBufferPointer<RESPPlace>

    /// Creates a view of the command whose bytes begin at `start`.
    package init(of start: UnsafeRawPointer, _ places: UnsafeBufferPointer<RESPPlace>) {
        self.start = start
        self.places = places
    }

    package var startIndex: Int { 0 }

    package var endIndex: Int { places.count }

    package subscript(index: Int) -> UnsafeRawBufferPointer {
        precondition(index >= 0 && index < places.count, "argument index \(index) is out of range, the count is \(places.count)")
        let place = places[index]
        return UnsafeRawBufferPointer(start: start + Int(place.offset), count: Int(place.count))
    }

    /// A copy of the argument ranges, for resuming the command later, when its bytes may have
    /// moved.
    package var saved: [RESPPlace] { Array(places) }
}
