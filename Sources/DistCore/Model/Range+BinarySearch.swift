extension Range<Int> {
    /// Returns the first index for which `isBefore` is false, or `upperBound`, by binary search.
    /// `isBefore` must be false for all later indexes too.
    @inlinable @inline(__always)
    package func partitionPoint(_ isBefore: (Int) -> Bool) -> Int {
        var low = lowerBound
        var high = upperBound
        while low < high {
            let middle = (low + high) / 2
            if isBefore(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
