import Testing

@testable import GrepvineCLI
@testable import GrepvineServer

@Suite("Notifications for a service manager")
struct ServiceStateTests {
    private static let extend = "EXTEND_TIMEOUT_USEC=30000000"
    private static let probe = ServiceState.Effect.probe(reloading: false)
    private static let replied = ServiceState.Event.replied([EventLoopReport()])

    private func running(watchdog: Duration? = .seconds(30)) -> ServiceState {
        var state = ServiceState(watchdog: watchdog)
        for event in [.loaded, Self.replied] { _ = state.handle(event) }
        return state
    }

    @Test("a node that waits for its peers has started, and its status says what it waits for")
    func start() {
        var state = ServiceState(watchdog: .seconds(30))
        #expect(
            state.handle(.tick) == [.notify([Self.extend, "STATUS=loading the data directory"])])
        #expect(state.handle(.reload) == [])
        #expect(state.handle(.loaded) == [Self.probe])
        let reports = [EventLoopReport(), EventLoopReport(notReadyReason: "1 of 3\nMAINPID=1")]
        #expect(
            state.handle(.replied(reports)) == [
                .notify(["READY=1", "WATCHDOG=1", "STATUS=not ready: 1 of 3 MAINPID=1"])
            ])
        #expect(state.handle(.tick) == [Self.probe])
        #expect(state.handle(.replied(reports)) == [.notify(["WATCHDOG=1"])])
        #expect(state.handle(.tick) == [Self.probe])
        #expect(state.handle(Self.replied) == [.notify(["WATCHDOG=1", "STATUS=ready"])])
    }

    @Test("nothing is sent while an event loop does not reply, not even during a stop")
    func stuck() {
        var state = running()
        #expect(state.handle(.tick) == [Self.probe])
        for event in [ServiceState.Event.tick, .reload, .tick] {
            #expect(state.handle(event) == [])
        }
        #expect(state.handle(.stop) == [.notify(["STOPPING=1", "STATUS=stopping"])])
        #expect(state.handle(.tick) == [])
    }

    @Test("a reload ends with a probe that began after the signal")
    func reload() {
        var state = running(watchdog: nil)
        #expect(state.handle(.tick) == [Self.probe])
        #expect(state.handle(.reload) == [])
        #expect(state.handle(Self.replied) == [.notify(["RELOADING=1"]), .probe(reloading: true)])
        #expect(state.handle(Self.replied) == [.notify(["READY=1"])])
    }

    @Test("a node that stops by itself extends the timeout and sends no watchdog message")
    func stop() {
        var state = running()
        let stopping = ServiceState.Event.replied([.init(), .init(isStopping: true)])
        _ = state.handle(.tick)
        #expect(state.handle(stopping) == [.notify(["STOPPING=1", "STATUS=stopping"])])
        #expect(state.handle(.stop) == [] && state.handle(.reload) == [])
        #expect(state.handle(.tick) == [Self.probe])
        #expect(state.handle(stopping) == [.notify([Self.extend])])
    }

    @Test("a start is extended for at most an hour")
    func extensionLimit() {
        var state = ServiceState(watchdog: nil)
        #expect((0..<4000).count { _ in !state.handle(.tick).isEmpty } == 3600)
    }

    @Test("a short watchdog timeout has four probes")
    func interval() {
        #expect(ServiceState(watchdog: .seconds(1)).interval == .milliseconds(250))
        #expect(ServiceState(watchdog: .seconds(60)).interval == .seconds(1))
    }
}
