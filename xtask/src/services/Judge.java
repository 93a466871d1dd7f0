// Java as a client of a realm with `ann` and `HTTP/localhost`, whose keys are in the file `keytab`.
// Each argument is a krb5.conf, and gets a line with what has worked, or with the error.

import com.sun.security.auth.module.Krb5LoginModule;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.PrivilegedExceptionAction;
import java.util.Arrays;
import java.util.Date;
import java.util.HashMap;
import java.util.Map;
import javax.security.auth.Subject;
import javax.security.auth.callback.CallbackHandler;
import javax.security.auth.callback.PasswordCallback;
import javax.security.auth.kerberos.KerberosTicket;
import org.ietf.jgss.*;

public class Judge {
    public static void main(String[] files) {
        for (String file : files) {
            System.setProperty("java.security.krb5.conf", file);
            System.out.print(file + ":");
            try {
                judge();
            } catch (Exception error) {
                System.out.print(" " + error + ", caused by " + error.getCause());
            }
            System.out.println();
        }
    }

    static void judge() throws Exception {
        Subject ann = logIn(Map.of("principal", "ann"));
        Subject service = logIn(
            Map.of("principal", "HTTP/localhost", "useKeyTab", "true", "keyTab", "keytab", "storeKey", "true"));
        System.out.print(" login");
        KerberosTicket first = ann.getPrivateCredentials(KerberosTicket.class).iterator().next();
        if (first.isRenewable() && first.getRenewTill().after(new Date())) {
            first.refresh();
            first.refresh();
            System.out.print(" renewal");
        }

        GSSManager gss = GSSManager.getInstance();
        GSSName name = gss.createName("HTTP@localhost", GSSName.NT_HOSTBASED_SERVICE);
        GSSContext client = gss.createContext(name, null, null, GSSContext.DEFAULT_LIFETIME);
        client.requestCredDeleg(true);
        byte[] offer = as(ann, () -> client.initSecContext(new byte[0], 0, 0));
        System.out.print(" ticket");

        GSSContext server = gss.createContext((GSSCredential) null);
        byte[] reply = as(service, () -> server.acceptSecContext(offer, 0, offer.length));
        as(ann, () -> client.initSecContext(reply, 0, reply.length));
        byte[] text = {1, 2, 3};
        byte[] sealed = client.wrap(text, 0, text.length, new MessageProp(true));
        if (Arrays.equals(text, server.unwrap(sealed, 0, sealed.length, new MessageProp(true)))) {
            System.out.print(" context of " + server.getSrcName());
        }
        System.out.print(server.getCredDelegState() ? " forwarded" : "");
    }

    static Subject logIn(Map<String, String> own) throws Exception {
        var options = new HashMap<>(own);
        options.put("refreshKrb5Config", "true");
        char[] password = Files.readString(Path.of("password")).toCharArray();
        CallbackHandler prompt = questions -> ((PasswordCallback) questions[0]).setPassword(password);
        var subject = new Subject();
        var module = new Krb5LoginModule();
        module.initialize(subject, prompt, new HashMap<>(), options);
        module.login();
        module.commit();
        return subject;
    }

    @SuppressWarnings("removal")
    static byte[] as(Subject subject, PrivilegedExceptionAction<byte[]> action) throws Exception {
        return Subject.doAs(subject, action);
    }
}
