/// Where an argument lies: its offset from the command's start, and its length.
package struct RESPPlace: Sendable {
    let offset: UInt32
    let count: UInt32
}

/// The arguments of one command, its name first. They lie in the input, and are valid until that or
/// the decoder changes.
package struct RESPArguments: RandomAccessCollection {
    private let start: UnsafeRawPointer
    private let places: UnsafeBufferPointer<RESPPlace>

    /// The arguments of a command that begins at `start`.
    package init(of start: UnsafeRawPointer, _ places: UnsafeBufferPointer<RESPPlace>) {
        self.start = start
        self.places = places
    }

    package var startIndex: Int { 0 }

    package var endIndex: Int { places.count }

    package subscript(index: Int) -> UnsafeRawBufferPointer {
        precondition(index >= 0 && index < places.count, "argument \(index) of \(places.count)")
        let place = places[index]
        return UnsafeRawBufferPointer(start: start + Int(place.offset), count: Int(place.count))
    }

    /// For when the command is looked at again later: its bytes may have moved by then.
    package var saved: [RESPPlace] { Array(places) }
}
