import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** Prints the column `n` of a topic's table. The arguments are the catalog's URL and the topic. */
public class SparkReader {
    public static void main(String[] arguments) {
        SparkSession spark = SparkSession.builder()
                .master("local[1]")
                .config("spark.ui.enabled", "false")
                .config("spark.driver.host", "127.0.0.1")
                .config("spark.driver.bindAddress", "127.0.0.1")
                .config("spark.sql.catalog.kraft", "org.apache.iceberg.spark.SparkCatalog")
                .config("spark.sql.catalog.kraft.type", "rest")
                .config("spark.sql.catalog.kraft.uri", arguments[0])
                .getOrCreate();
        for (Row row : spark.sql("SELECT * FROM kraft.topics.`" + arguments[1] + "`").collectAsList()) {
            System.out.println("n=" + row.getAs("n"));
        }
        spark.stop();
        System.exit(0);
    }
}
