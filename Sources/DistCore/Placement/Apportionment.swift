/// Divides an integer total into integer shares by weight, with a lower and an upper bound on each
/// share.
enum Apportionment {
    /// A recipient of a share: its weight, its bounds and the amount that it currently holds.
    struct Participant {
        var weight: Int
        var minShare: Int
        var maxShare: Int
        var current: Int
    }

    /// Divides `total` in proportion to the weights, within the bounds. Each share is its exact
    /// value rounded down or up. Participants that already hold more are rounded up first, so that
    /// rounding alone moves no data.
    static func divide(_ total: Int, among participants: [Participant]) -> [Int] {
        var shares: [Int?] = Array(repeating: nil, count: participants.count)
        while true {
            let open = participants.indices.filter { shares[$0] == nil }
            let remaining = total - shares.reduce(0) { $0 + ($1 ?? 0) }
            let weight = open.reduce(0) { $0 + participants[$1].weight }
            guard !open.isEmpty else { break }
            let over = open.filter {
                participants[$0].maxShare * weight < remaining * participants[$0].weight
            }
            let under = open.filter {
                participants[$0].minShare * weight > remaining * participants[$0].weight
            }
            if over.isEmpty, under.isEmpty {
                round(remaining, weight, open, participants, into: &shares)
                break
            }
            // Fix either the shares above their maximum or those below their minimum at that bound,
            // whichever group is further out in total. That group is certain to end at its bounds.
            let excess = over.reduce(0) {
                $0 + remaining * participants[$1].weight - participants[$1].maxShare * weight
            }
            let deficit = under.reduce(0) {
                $0 + participants[$1].minShare * weight - remaining * participants[$1].weight
            }
            if excess >= deficit {
                for index in over { shares[index] = participants[index].maxShare }
            } else {
                for index in under { shares[index] = participants[index].minShare }
            }
        }
        return shares.map { $0 ?? 0 }
    }

    private static func round(
        _ remaining: Int, _ weight: Int, _ open: [Int], _ participants: [Participant],
        into shares: inout [Int?]
    ) {
        var rest = remaining
        var candidates: [(holdsMore: Int, remainder: Int, index: Int)] = []
        for index in open {
            let scaled = remaining * participants[index].weight
            let (share, remainder) = scaled.quotientAndRemainder(dividingBy: weight)
            shares[index] = share
            rest -= share
            guard remainder != 0 else { continue }
            candidates.append((participants[index].current > share ? 1 : 0, remainder, index))
        }
        // The sort is stable, so the first of equal candidates is rounded up.
        candidates.sort { ($0.holdsMore, $0.remainder) > ($1.holdsMore, $1.remainder) }
        for candidate in candidates.prefix(rest) { shares[candidate.index]? += 1 }
    }
}
