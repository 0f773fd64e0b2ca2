import GrepvineDistCore
import Testing

@testable import GrepvineReplication
@testable import GrepvineServices

@Suite("Changes of the eviction policy of a cache")
struct PolicyChangeTests {
    /// A cache of three members that have all applied its settings.
    private static func cache(witnesses: String = "on") -> ClusterView {
        var flags = NodeConfiguration().clusterValues
        flags["eviction"] = "s3fifo"
        flags["witnesses"] = witnesses
        var view = ClusterView.healthy(
            .initial(
                cluster: "c", clusterID: ClusterView.id(99),
                members: (1...3).map(ClusterView.member), replicas: 3,
                settings: ClusterSettings(flags: [flags])))
        view.mayBeDiskless = true
        for member in view.topology.members { view.reports[member.id]?.settingsVersion = 1 }
        return view
    }

    @Test(
        "a change is refused while a member has a witness",
        arguments: ["noeviction", "volatile-s3fifo"], ["on", "off"])
    func refusedWithWitnesses(policy: String, witnesses: String) throws {
        var view = Self.cache(witnesses: witnesses)
        #expect(try view.setting("eviction", to: policy) != nil)
        view.reports[ClusterView.id(2)]?.witnessed.insert(Partition(number: 7))
        let failure = #expect(throws: GrepvineError.self) {
            try view.setting("eviction", to: policy)
        }
        #expect(failure?.code == .conflict && failure?.isDefinite == true)
        #expect(failure?.message.contains("config set witnesses off") == (witnesses == "on"))
        #expect(try view.setting("auto-join", to: "off") != nil)
    }

    @Test("an unreachable member prevents a change only if it may have made witnesses")
    func unreachableMember() throws {
        var view = Self.cache().killing(3)
        let failure = #expect(throws: GrepvineError.self) {
            try view.setting("eviction", to: "noeviction")
        }
        #expect(failure?.message.hasPrefix("n3 is unreachable") == true)
        view.mayBeDiskless = false
        #expect(try view.setting("eviction", to: "noeviction") != nil)
        view = Self.cache(witnesses: "off").killing(3)
        #expect(try view.setting("eviction", to: "noeviction") != nil)
    }

    @Test("only a report under `witnesses off` confirms that a member keeps all copies")
    func confirmation() {
        #expect(!Self.cache().hasConfirmedAllCopies)
        var view = Self.cache(witnesses: "off")
        #expect(view.hasConfirmedAllCopies)
        view.reports[ClusterView.id(3)]?.settingsVersion = 0
        #expect(!view.hasConfirmedAllCopies)
    }
}
