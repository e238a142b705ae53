import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedWriter;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

/** Reads one pair of schemas from each line of a file, and writes what Apache Avro makes of it to another file. */
public class Oracle {
  private static final ObjectMapper JSON = new ObjectMapper();
  private static final Random RANDOM = new Random(1);

  public static void main(String[] args) throws IOException {
    try (BufferedWriter out = Files.newBufferedWriter(Path.of(args[1]))) {
      for (String line : Files.readAllLines(Path.of(args[0]))) {
        JsonNode pair = JSON.readTree(line);
        ObjectNode result = JSON.createObjectNode();
        Schema reader = parse(pair.get("Reader"), result.putObject("Reader"));
        Schema writer = parse(pair.get("Writer"), result.putObject("Writer"));
        if (reader != null && writer != null) {
          compare(reader, writer, result);
          writeValue(writer, result);
        }
        out.write(result + "\n");
      }
    }
  }

  private static Schema.Parser parseDependencies(JsonNode source, boolean lenient) {
    Schema.Parser parser = new Schema.Parser(lenient ? NameValidator.NO_VALIDATION : NameValidator.UTF_VALIDATOR);
    parser.setValidateDefaults(!lenient);
    source.get("Dependencies").forEach(dependency -> parser.parse(dependency.get("Text").asText()));
    return parser;
  }

  /**
   * Reports whether a strict parser can use the dependencies. The registry is always lenient with them, but a Java
   * parser has one mode, and validates all its types again whenever it gets a new one.
   */
  private static boolean hasValidDependencies(JsonNode source) {
    try {
      parseDependencies(source, false).parse("{\"type\":\"fixed\",\"name\":\"Probe\",\"size\":1}");
      return true;
    } catch (RuntimeException e) {
      return false;
    }
  }

  private static Schema parse(JsonNode source, ObjectNode result) {
    boolean lenient = source.get("Lenient").asBoolean() || !hasValidDependencies(source);
    result.put("Lenient", lenient);
    try {
      Schema.Parser parser = parseDependencies(source, lenient);
      List<Schema> referenced = new ArrayList<>(parser.getTypes().values());
      Schema schema = parser.parse(source.get("Text").asText());
      result.put("Canonical", schema.toString(referenced, false));
      result.put("Resolved", schema.toString());
      return schema;
    } catch (RuntimeException e) {
      result.put("Error", e.toString());
      return null;
    }
  }

  private static void compare(Schema reader, Schema writer, ObjectNode result) {
    ArrayNode rules = result.putArray("Rules");
    try {
      SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities()
          .forEach(incompatibility -> rules.add(incompatibility.getType().name()));
    } catch (AvroRuntimeException e) {
      result.put("CheckError", e.toString());
    }
  }

  /** Writes a random value in the binary and the JSON encoding. */
  private static void writeValue(Schema schema, ObjectNode result) throws IOException {
    Object value;
    try {
      value = randomValue(schema, 0);
    } catch (IllegalArgumentException e) {
      return; // The value would be infinite, or has an empty union or enum.
    }
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    write(schema, value, EncoderFactory.get().binaryEncoder(out, null));
    result.put("Payload", out.toByteArray());
    out.reset();
    write(schema, value, EncoderFactory.get().blockingBinaryEncoder(out, null));
    result.put("Blocked", out.toByteArray());
    out.reset();
    try {
      write(schema, value, EncoderFactory.get().jsonEncoder(schema, out));
    } catch (StackOverflowError e) {
      return; // The JSON encoder cannot handle a record that directly contains itself, even in an unused branch.
    }
    result.put("JSON", out.toString(StandardCharsets.UTF_8));
  }

  private static void write(Schema schema, Object value, Encoder encoder) throws IOException {
    new GenericDatumWriter<>(schema).write(value, encoder);
    encoder.flush();
  }

  private static <T> T pick(List<T> list) {
    return list.get(RANDOM.nextInt(list.size()));
  }

  private static Object randomValue(Schema schema, int depth) {
    if (depth > 12) {
      throw new IllegalArgumentException("too deep");
    }
    switch (schema.getType()) {
      case RECORD:
        GenericData.Record record = new GenericData.Record(schema);
        schema.getFields().forEach(field -> record.put(field.pos(), randomValue(field.schema(), depth + 1)));
        return record;
      case ARRAY:
        List<Object> items = new ArrayList<>();
        for (int i = depth > 4 ? 0 : RANDOM.nextInt(3); i > 0; i--) {
          items.add(randomValue(schema.getElementType(), depth + 1));
        }
        return items;
      case MAP:
        Map<String, Object> entries = new LinkedHashMap<>();
        for (int i = depth > 4 ? 0 : RANDOM.nextInt(3); i > 0; i--) {
          entries.put(pick(List.of("a", "null", "map", "string", "")), randomValue(schema.getValueType(), depth + 1));
        }
        return entries;
      case UNION:
        return randomValue(pick(schema.getTypes()), depth + 1);
      case ENUM:
        return new GenericData.EnumSymbol(schema, pick(schema.getEnumSymbols()));
      case FIXED:
        return new GenericData.Fixed(schema, randomBytes(schema, schema.getFixedSize()));
      case BYTES:
        byte[] bytes = randomBytes(schema, 1 + RANDOM.nextInt(5));
        return ByteBuffer.wrap(isDecimal(schema) ? new BigInteger(bytes).toByteArray() : bytes);
      case STRING:
        return pick(List.of("", "text", "NaN", "2024-01-02", "\"\\\n\u0001\u007f\u00e9\u2028\ud83d\ude00"));
      case INT:
        return RANDOM.nextInt() >> RANDOM.nextInt(32);
      case LONG:
        return RANDOM.nextLong() >> RANDOM.nextInt(64);
      case FLOAT:
        return pick(List.of(RANDOM.nextFloat(), -0f, Float.NaN, Float.MAX_VALUE, Float.NEGATIVE_INFINITY));
      case DOUBLE:
        return pick(List.of(RANDOM.nextGaussian(), 1e300, Double.NaN, Double.MIN_VALUE, Double.POSITIVE_INFINITY));
      case BOOLEAN:
        return RANDOM.nextBoolean();
      default:
        return null;
    }
  }

  private static boolean isDecimal(Schema schema) {
    return "decimal".equals(schema.getProp("logicalType"));
  }

  /** Returns random bytes. A decimal has at most three digits, and its last byte is not the character of a digit. */
  private static byte[] randomBytes(Schema schema, int size) {
    byte[] bytes = new byte[size];
    RANDOM.nextBytes(bytes);
    if (isDecimal(schema) && size > 0) {
      Arrays.fill(bytes, 0, size - 1, (byte) (RANDOM.nextBoolean() ? 0 : -1));
      bytes[size - 1] |= 0x40;
    }
    return bytes;
  }
}
