import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.List;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads lines of a referenced, an old and a new schema. Prints both texts, and both verdicts. */
public class AvroOracle {
    record Parsed(Schema schema, String text) {}

    public static void main(String[] arguments) throws Exception {
        var output = new PrintStream(System.out, true, "UTF-8");
        new BufferedReader(new InputStreamReader(System.in, "UTF-8")).lines().forEach(line -> {
            String[] texts = line.split("\t");
            Parsed old = parsed(texts[0], texts[1]), next = parsed(texts[0], texts[2]);
            output.println(String.join("\t", old.text, next.text, reads(next, old), reads(old, next)));
        });
    }

    @SuppressWarnings("deprecation")
    static Parsed parsed(String referenced, String text) {
        var parser = new Schema.Parser();
        parser.parse(referenced);
        var known = List.copyOf(parser.getTypes().values());
        try {
            Schema schema = parser.parse(text);
            return new Parsed(schema, schema.toString(known, false));
        } catch (RuntimeException | StackOverflowError error) {
            return new Parsed(null, "invalid");
        }
    }

    static String reads(Parsed reader, Parsed writer) {
        if (reader.schema == null || writer.schema == null) return "invalid";
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader.schema, writer.schema).getType().name();
        } catch (AvroRuntimeException ambiguousAlias) {
            return "thrown";
        }
    }
}
