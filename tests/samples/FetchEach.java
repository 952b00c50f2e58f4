/** Runs Fetch on many partitions in one JVM, with an empty line after each. Usage: FetchEach DIR TOPIC-PARTITION... */
public final class FetchEach {
    public static void main(String[] args) throws InterruptedException {
        for (int i = 1; i < args.length; i++) {
            int dash = args[i].lastIndexOf('-');
            Fetch.main(new String[] {args[0], "all", args[i].substring(0, dash), args[i].substring(dash + 1)});
            System.out.println();
        }
    }
}
