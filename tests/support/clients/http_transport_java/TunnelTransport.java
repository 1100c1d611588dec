import com.thoughtworks.xstream.XStream;
import com.thoughtworks.xstream.security.ArrayTypePermission;
import com.thoughtworks.xstream.security.NoTypePermission;
import com.thoughtworks.xstream.security.PrimitiveTypePermission;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.cert.X509Certificate;
import java.util.Map;
import java.util.UUID;
import java.util.zip.GZIPOutputStream;
import org.apache.activemq.command.MarshallAware;
import org.apache.activemq.transport.Transport;
import org.apache.activemq.transport.TransportFactory;
import org.apache.activemq.transport.TransportThreadSupport;
import org.apache.activemq.util.ClassLoadingAwareObjectInputStream;
import org.apache.activemq.util.ServiceStopper;
import org.apache.activemq.wireformat.WireFormat;
import org.apache.http.client.config.RequestConfig;
import org.apache.http.client.methods.CloseableHttpResponse;
import org.apache.http.client.methods.RequestBuilder;
import org.apache.http.entity.ByteArrayEntity;
import org.apache.http.impl.client.CloseableHttpClient;
import org.apache.http.impl.client.HttpClients;
import org.apache.http.util.EntityUtils;

/** The client side of the HTTP transport, for an ActiveMQ client that lacks it, as Debian's does. */
public final class TunnelTransport extends TransportThreadSupport {
    private static final XStream XML = restrictedXStream();

    private final String url;
    private final String id = UUID.randomUUID().toString();
    // As in ActiveMQ's client, each direction has its own connections and cookies.
    private final CloseableHttpClient sender = newClient();
    private final CloseableHttpClient receiver = newClient();
    private boolean useCompression;
    private volatile int received;

    private TunnelTransport(URI uri) {
        url = uri.toString().split("\\?")[0];
    }

    /** Serves http:// and https://, unless ActiveMQ's own transport is on the class path. */
    static void register() {
        if (TunnelTransport.class.getResource("/org/apache/activemq/transport/http/HttpClientTransport.class") != null) {
            return;
        }
        TransportFactory factory = new TransportFactory() {
            @Override
            public org.apache.activemq.transport.TransportServer doBind(URI location) {
                throw new UnsupportedOperationException();
            }

            @Override
            protected WireFormat createWireFormat(Map<String, String> options) {
                options.remove("wireFormat.host");
                return null;
            }

            @Override
            protected Transport createTransport(URI location, WireFormat unused) {
                return new TunnelTransport(location);
            }
        };
        TransportFactory.registerTransportFactory("http", factory);
        TransportFactory.registerTransportFactory("https", factory);
    }

    /** Accepts only ActiveMQ's trusted packages. Unknown elements are errors, so a misspelled field fails a test. */
    private static XStream restrictedXStream() {
        XStream xml = new XStream();
        xml.addPermission(NoTypePermission.NONE);
        xml.addPermission(PrimitiveTypePermission.PRIMITIVES);
        xml.addPermission(ArrayTypePermission.ARRAYS);
        for (String name : ClassLoadingAwareObjectInputStream.serializablePackages) {
            xml.allowTypesByWildcard(new String[] {name + ".**"});
        }
        return xml;
    }

    public void setUseCompression(boolean value) {
        useCompression = value;
    }

    @Override
    protected void doStart() throws Exception {
        call(receiver, RequestBuilder.head(url));
        try (CloseableHttpResponse options = receiver.execute(RequestBuilder.options(url).build())) {
            if (!String.valueOf(options.getFirstHeader("Accepts-Encoding")).equals("Accepts-Encoding: gzip")) {
                throw new IOException("OPTIONS does not offer gzip: " + options);
            }
        }
        super.doStart();
    }

    @Override
    protected void doStop(ServiceStopper stopper) throws IOException {
        sender.close();
        receiver.close();
    }

    @Override
    public void oneway(Object command) throws IOException {
        if (command instanceof MarshallAware aware) {
            aware.beforeMarshall(null);
        }
        byte[] body = XML.toXML(command).getBytes(StandardCharsets.UTF_8);
        RequestBuilder post = RequestBuilder.post(url);
        if (useCompression) {
            ByteArrayOutputStream compressed = new ByteArrayOutputStream();
            try (GZIPOutputStream gzip = new GZIPOutputStream(compressed)) {
                gzip.write(body);
            }
            body = compressed.toByteArray();
            post.setHeader("Content-Type", "application/x-gzip");
        }
        call(sender, post.setEntity(new ByteArrayEntity(body)));
    }

    @Override
    public void run() {
        try {
            while (!isStopping() && !isStopped()) {
                RequestBuilder get = RequestBuilder.get(url);
                byte[] body = call(receiver, useCompression ? get.setHeader("Accept-Encoding", "gzip") : get);
                received++;
                doConsume(XML.fromXML(new String(body, 4, ByteBuffer.wrap(body).getInt(), StandardCharsets.UTF_8)));
            }
        } catch (IOException | RuntimeException error) {
            if (!isStopping() && !isStopped()) {
                onException(new IOException(error.toString(), error));
            }
        }
    }

    /** Like ActiveMQ's, it has a read timeout but no connect timeout. */
    private static CloseableHttpClient newClient() {
        RequestConfig timeouts = RequestConfig.custom().setSocketTimeout(90_000).build();
        return HttpClients.custom().useSystemProperties().setDefaultRequestConfig(timeouts).build();
    }

    private byte[] call(CloseableHttpClient client, RequestBuilder request) throws IOException {
        try (CloseableHttpResponse response = client.execute(request.setHeader("clientID", id).build())) {
            if (response.getStatusLine().getStatusCode() != 200) {
                throw new IOException(request.getMethod() + " failed: " + response.getStatusLine());
            }
            return response.getEntity() == null ? null : EntityUtils.toByteArray(response.getEntity());
        } catch (IllegalStateException closed) {
            throw new IOException(closed);
        }
    }

    @Override
    public String getRemoteAddress() {
        return url;
    }

    @Override
    public int getReceiveCounter() {
        return received;
    }

    @Override
    public X509Certificate[] getPeerCertificates() {
        return null;
    }

    @Override
    public void setPeerCertificates(X509Certificate[] certificates) {}

    @Override
    public WireFormat getWireFormat() {
        return null;
    }
}
