import GrepvineDistCore

/// An array whose positions are reused. It holds the parts of requests that contain references,
/// so that the requests themselves stay cheap to copy.
struct SlotArray<Element> {
    typealias Index = Int32

    private var elements: [Element?] = []
    private var free: [Index] = []

    mutating func insert(_ element: consuming Element) -> Index {
        guard let index = free.popLast() else {
            elements.append(element)
            return Index(elements.count - 1)
        }
        elements[Int(index)] = element
        return index
    }

    subscript(index: Index) -> Element {
        get {
            guard let element = elements[Int(index)] else {
                invariantFailure("slot \(index) is empty")
            }
            return element
        }
        set { elements[Int(index)] = newValue }
    }

    /// Changes an element in place.
    mutating func update<Result>(_ index: Index, _ change: (inout Element) -> Result) -> Result {
        guard var element = elements[Int(index)].take() else {
            invariantFailure("slot \(index) is empty")
        }
        defer { elements[Int(index)] = element }
        return change(&element)
    }

    /// Frees the storage left by a load spike, once no slot is in use.
    mutating func releaseSpareCapacity() {
        if free.count == elements.count, elements.count > 4096 { self = SlotArray() }
    }

    mutating func take(_ index: Index) -> Element {
        guard let element = elements[Int(index)].take() else {
            invariantFailure("slot \(index) is taken twice")
        }
        free.append(index)
        return element
    }
}
