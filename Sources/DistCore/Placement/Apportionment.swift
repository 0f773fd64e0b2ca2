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
        for index in open {
            let share = remaining * participants[index].weight / weight
            shares[index] = share
            rest -= share
        }
        let candidates = open.filter { remaining * participants[$0].weight % weight != 0 }
        let ranked = candidates.sorted { first, second in
            let keeps = (
                participants[first].current > shares[first] ?? 0,
                participants[second].current > shares[second] ?? 0
            )
            if keeps.0 != keeps.1 { return keeps.0 }
            let remainders = (
                remaining * participants[first].weight % weight,
                remaining * participants[second].weight % weight
            )
            return remainders.0 != remainders.1 ? remainders.0 > remainders.1 : first < second
        }
        for index in ranked.prefix(rest) { shares[index]? += 1 }
    }
}
