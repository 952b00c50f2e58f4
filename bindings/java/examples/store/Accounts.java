import io.klog.*;
import java.nio.file.Paths;

/** Applies each transfer of a history to a table of balances exactly once. Usage: Accounts DIR */
public class Accounts {
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 1) {
            System.err.println("Usage: Accounts DIR");
            System.exit(2);
        }
        try (Store store = Store.open(Paths.get(args[0]))) {
            Topic transfers = store.topic("transfers", TopicKind.HISTORY);
            Topic balances = store.topic("balances", TopicKind.TABLE);
            transfers.send("bank", "bank alice 100");
            transfers.send("alice", "alice bob 30");
            try (Subscription pending = transfers.subscribe("ledger", new SubscribeOptions().stopAtEnd(true))) {
                for (Message transfer : pending) {
                    String[] words = transfer.valueText().split(" ");
                    long amount = Long.parseLong(words[2]);
                    // Both balances and the acknowledgement are stored together, or not at all.
                    store.update(tx -> {
                        add(tx, balances, words[0], -amount);
                        add(tx, balances, words[1], amount);
                        tx.ack(transfer);
                    });
                }
            }
            for (Message balance : balances.scan(new KeyRange())) {
                if (!balance.keyText().equals("bank")) {
                    System.out.println(balance.keyText() + " has " + balance.valueText());
                }
            }
            for (Message event : transfers.readKey("alice")) {
                System.out.println("alice: " + event.valueText());
            }
        }
    }

    private static void add(Tx tx, Topic balances, String account, long amount) {
        Message old = tx.get(balances, account);
        long balance = old == null ? 0 : Long.parseLong(old.valueText());
        tx.send(balances, account, Long.toString(balance + amount));
    }
}
