/// Calls that wait to be sent, oldest first. Any of them can be removed in constant time, because a
/// peak may queue a hundred thousand calls that then time out or are cancelled one by one.
///
/// The queue needs no limit: the task of each call waits for it, for at most its timeout.
struct CallQueue {
    /// The position of a call, which stays valid while the call is queued.
    typealias Ticket = Int

    private var entries: [PendingCall?] = []
    /// All entries before this index have been removed.
    private var head = 0
    /// The ticket of the entry at index 0.
    private var firstTicket: Ticket = 0
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    /// A snapshot of the calls, oldest first.
    var all: [PendingCall] { entries[head...].compactMap(\.self) }

    mutating func append(_ call: PendingCall) -> Ticket {
        entries.append(call)
        count += 1
        return firstTicket + entries.count - 1
    }

    /// Removes a call, unless it has already left the queue.
    mutating func remove(_ ticket: Ticket) {
        guard ticket >= firstTicket, entries[ticket - firstTicket].take() != nil else { return }
        count -= 1
        while head < entries.count, entries[head] == nil { head += 1 }
        guard 2 * head >= entries.count else { return }
        entries.removeFirst(head)
        firstTicket += head
        head = 0
    }

    mutating func popFirst() -> PendingCall? {
        guard !isEmpty else { return nil }
        let call = entries[head]
        remove(firstTicket + head)
        return call
    }

    /// Removes and returns all calls.
    mutating func takeAll() -> [PendingCall] {
        let calls = all
        self = CallQueue(firstTicket: firstTicket + entries.count)
        return calls
    }
}

extension CallQueue {
    private init(firstTicket: Ticket) {
        self.init()
        self.firstTicket = firstTicket
    }
}
