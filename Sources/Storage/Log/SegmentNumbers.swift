/// A small set of segment numbers in ascending order, so that a choice among them is repeatable.
struct SegmentNumbers {
    private(set) var elements: [Int] = []

    mutating func set(_ number: Int, isMember: Bool) {
        var low = 0
        var high = elements.count
        while low < high {
            let middle = (low + high) / 2
            if elements[middle] < number { low = middle + 1 } else { high = middle }
        }
        let wasMember = low < elements.count && elements[low] == number
        if isMember, !wasMember { elements.insert(number, at: low) }
        if wasMember, !isMember { elements.remove(at: low) }
    }
}
