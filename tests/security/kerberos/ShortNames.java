import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

/** Answers each line of rules and a principal, both in hexadecimal, with the user name or a dash. */
public class ShortNames {
    static final HexFormat HEX = HexFormat.of();

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(ShortNames::answer).forEach(System.out::println);
    }

    static String answer(String line) {
        String[] fields = line.split(":");
        try {
            KerberosShortNamer namer = KerberosShortNamer.fromUnparsedRules("SHOP", List.of(text(fields[0]).split(",")));
            return HEX.formatHex(namer.shortName(KerberosName.parse(text(fields[1]))).getBytes(StandardCharsets.UTF_8));
        } catch (Exception refused) {
            return "-";
        }
    }

    static String text(String hex) {
        return new String(HEX.parseHex(hex), StandardCharsets.UTF_8);
    }
}
