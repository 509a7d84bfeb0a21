/**
 * JSON Schema's formats as patterns. Each is narrower than its standard, so that every validator accepts its texts, but wide enough for the
 * values that a model has to copy.
 */

const LEAP_YEAR = String.raw`(\d\d(0[48]|[2468][048]|[13579][26])|(0[48]|[2468][048]|[13579][26])00)`;
const DAY = String.raw`((0[13578]|1[02])-(0[1-9]|[12]\d|3[01])|(0[469]|11)-(0[1-9]|[12]\d|30)|02-(0[1-9]|1\d|2[0-8]))`;
const DATE = String.raw`((?!0000)\d{4}-${DAY}|${LEAP_YEAR}-02-29)`;
const TIME = String.raw`([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,9})?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)`;

const LABEL = '[A-Za-z0-9]([A-Za-z0-9-]{0,38}[A-Za-z0-9])?';
/** Host name labels. A double hyphen is reserved for encoded labels, and a numeric last label would make an IP address. */
const PLAIN_LABEL = '[A-Za-z0-9]+(-[A-Za-z0-9]+)*';
const LAST_LABEL = '[A-Za-z][A-Za-z0-9]*(-[A-Za-z0-9]+)*';
const BYTE = String.raw`(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)`;
const IPV4 = String.raw`(${BYTE}\.){3}${BYTE}`;
const PATH = "([A-Za-z0-9._~!$&'()*+,;=:@/-]|%[0-9A-Fa-f]{2})*";
const REST = String.raw`(/${PATH})?(\?${PATH})?(#${PATH})?`;
const WEB = String.raw`(https?|wss?|ftp)://((${PLAIN_LABEL}\.)*${LAST_LABEL}|${IPV4})(:([1-5]\d{4}|[1-9]\d{0,3}))?${REST}`;
const OTHER = String.raw`(?!(https?|wss?|ftp|file):)[a-z][a-z0-9+-]+:(//[A-Za-z0-9][A-Za-z0-9._-]*${REST}|[A-Za-z0-9]${PATH})`;

/** An IPv6 address has eight groups, or two colons in the place of one or more. */
const GROUP = '[0-9A-Fa-f]{1,4}';
const COMPRESSED_IPV6 = Array.from({ length: 6 }, (_, at) => `(${GROUP}:){${at + 1}}(:${GROUP}){1,${6 - at}}`).join('|');
const IPV6 = `((${GROUP}:){7}${GROUP}|::(${GROUP}(:${GROUP}){0,6})?|(${GROUP}:){1,7}:|${COMPRESSED_IPV6})`;

const FORMATS: Readonly<Record<string, string>> = {
  date: DATE,
  time: TIME,
  'date-time': `${DATE}T${TIME}`,
  duration: String.raw`P(?!$)(\d{1,4}W|(\d{1,4}Y)?(\d{1,4}M)?(\d{1,4}D)?(T(?=\d)(\d{1,4}H)?(\d{1,4}M)?(\d{1,4}S)?)?)`,
  uuid: '[0-9A-Fa-f]{8}-[0-9A-Fa-f]{4}-[1-8][0-9A-Fa-f]{3}-[89ABab][0-9A-Fa-f]{3}-[0-9A-Fa-f]{12}',
  email: String.raw`[A-Za-z0-9_+-]+(\.[A-Za-z0-9_+-]+)*@(${PLAIN_LABEL}\.)+[A-Za-z]{2,}`,
  hostname: String.raw`${LABEL}(\.${LABEL}){0,5}`,
  ipv4: IPV4,
  ipv6: IPV6,
  uri: `(${WEB}|file:///${PATH}|${OTHER})`,
};

/** The formats whose patterns have all the values that validators agree on. */
export const EXACT_FORMATS: ReadonlySet<unknown> = new Set(['date', 'ipv4']);

/** The patterns of these formats admit some texts that the standard does not: invalid Punycode, and a duration that skips a unit. */
export const LAX_FORMATS: ReadonlySet<unknown> = new Set(['hostname', 'duration']);

/** The pattern of a format; undefined if the format cannot be enforced. */
export function formatPattern(format: unknown): string | undefined {
  return typeof format === 'string' && Object.hasOwn(FORMATS, format) ? `^${FORMATS[format]}$` : undefined;
}
