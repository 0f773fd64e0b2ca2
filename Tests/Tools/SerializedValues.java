// The Java cases of serialized-values.py, written by ObjectOutputStream.
import java.io.*;
import java.math.*;
import java.time.*;
import java.util.*;
import java.util.concurrent.*;

public class SerializedValues {
    enum Plan { PRO }

    record Point(int x, double y) implements Serializable {}

    static class Entity implements Serializable {
        long id = -7;
    }

    static class Customer extends Entity {
        boolean active = true;
        char grade = '\u00e9';
        String email = "ada@example.org";
        Customer owner = this;
        Plan plan = Plan.PRO;
        transient String password = "secret";
    }

    static class Tags extends ArrayList<String> {
        String owner = "ada";
    }

    static class Custom implements Serializable {
        String name = "n";

        private void writeObject(ObjectOutputStream output) throws IOException {
            output.defaultWriteObject();
            output.writeShort(-1);
            output.writeObject("extra");
        }
    }

    static class WithoutFields implements Serializable {
        String name = "n";

        private void writeObject(ObjectOutputStream output) throws IOException {
            output.writeByte(-1);
        }
    }

    /** Single quotes in `expected` stand for double ones. */
    static void print(Object value, String expected) throws IOException {
        var bytes = new ByteArrayOutputStream();
        try (var output = new ObjectOutputStream(bytes)) {
            output.writeObject(value);
        }
        var hex = HexFormat.of().formatHex(bytes.toByteArray());
        System.out.println("java\t" + hex + "\t" + expected.replace('\'', '"'));
    }

    static Object[] all(Object... values) {
        return values;
    }

    static String times(int count, String json) {
        return "[" + String.join(",", Collections.nCopies(count, json)) + "]";
    }

    public static void main(String[] arguments) throws IOException {
        print("Zo\u00eb\0\ud83d\ude00", "'Zo\u00eb\\u0000\ud83d\ude00'");
        print(new Customer(), "{'id':-7,'active':true,'grade':'\u00e9','email':'ada@example.org',"
            + "'owner':'[Circular]','plan':'PRO'}");
        print(all(null, true, (byte) -1, (short) 2, 3, 4L, 0.1f, 1.5, 'c', Plan.PRO, Plan.PRO,
                String.class, new Point(1, Double.NaN), new StringBuilder("sb")),
            "[null,true,-1,2,3,4,0.1,1.5,'c','PRO','PRO','java.lang.String',{'x':1,'y':'NaN'},'sb']");
        print(all(new int[][] {{1}, {}}, new byte[] {-1, 0}, "hi".getBytes(), new char[] {'a'}),
            "[[[1],[]],'/wA=','hi','a']");
        print(all(new BigDecimal("19.90"), new BigDecimal("-0.05"), new BigDecimal("1E+3"),
                BigDecimal.ZERO, BigInteger.TWO.pow(64).negate(), new UUID(Long.MIN_VALUE, 10)),
            "[19.90,-0.05,1e3,0,-18446744073709551616,'80000000-0000-0000-0000-00000000000a']");

        var list = List.of("PRO");
        print(all(list, Set.of("PRO"), new ArrayList<>(list), new LinkedList<>(list),
                new ArrayDeque<>(list), new Vector<>(list), new LinkedHashSet<>(list),
                new TreeSet<>(list), new PriorityQueue<>(list), new CopyOnWriteArraySet<>(list),
                new ConcurrentLinkedQueue<>(list), Arrays.asList("PRO"), EnumSet.of(Plan.PRO),
                Collections.singletonList("PRO"), Collections.synchronizedList(list),
                Collections.unmodifiableList(new ArrayList<>(list))),
            times(16, "['PRO']"));
        var map = Map.of(Plan.PRO, 1);
        print(all(map, new HashMap<>(map), new LinkedHashMap<>(map), new TreeMap<>(map),
                new Hashtable<>(map), new EnumMap<>(map), new ConcurrentHashMap<>(map),
                new ConcurrentSkipListMap<>(map), Collections.singletonMap(Plan.PRO, 1),
                Collections.unmodifiableMap(new HashMap<>(map))),
            times(10, "{'PRO':1}"));
        var tags = new Tags();
        tags.add("x");
        print(all(tags, Collections.emptyList(), Collections.emptyMap(), new Custom(),
                new WithoutFields()),
            "[{'owner':'ada','items':['x']},[],{},{'name':'n','data':['//8=','extra']},"
                + "{'data':['/w==']}]");

        var time = OffsetDateTime.parse("2026-01-02T03:04:05.5+01:00");
        print(all(time, time.toInstant().plusNanos(1), time.toLocalDate(),
                time.atZoneSameInstant(ZoneId.of("Europe/Paris")), time.toLocalDate().atTime(3, 0),
                LocalTime.of(3, 4), Date.from(time.toInstant()), new Date(-1),
                java.sql.Timestamp.from(time.toInstant().plusNanos(1000))),
            "['2026-01-02T03:04:05.500000+01:00','2026-01-02T02:04:05.500000001Z','2026-01-02',"
                + "'2026-01-02T03:04:05.500000+01:00[Europe/Paris]','2026-01-02T03:00:00',"
                + "'03:04:00','2026-01-02T02:04:05.500000Z','1969-12-31T23:59:59.999000Z',"
                + "'2026-01-02T02:04:05.500001Z']");
        print(all(Duration.ofMillis(1500), Period.of(1, 2, 3), YearMonth.of(2026, 1),
                MonthDay.of(1, 2), ZoneId.of("Asia/Tokyo"), LocalDate.MAX),
            "[1.5,'P1Y2M3D','2026-01','--01-02','Asia/Tokyo','Azuayf8MHw==']");
    }
}
