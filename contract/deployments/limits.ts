/** The limits of deployments (docs/programs/durable-actors.md). This file also runs in the workers, so it imports nothing. */

export const MAX_ID_LENGTH = 200;
export const MAX_STATE_BYTES = 1024 * 1024;
/** The maximum encoded size of a payload or a reply. */
export const MAX_VALUE_BYTES = 256 * 1024;
/** The most tells (one-way messages) and timers that one turn may create together, and the most bytes of their payloads. */
export const MAX_TURN_EFFECTS = 1_000;
export const MAX_TURN_BYTES = 2 * 1024 * 1024;
/** The most asks (messages that expect a reply) that one turn may wait for at a time. */
export const MAX_OPEN_ASKS = 1_000;
/** What the API shows of a state, and of the payload of a message between entities. */
export const STATE_PREVIEW_LENGTH = 16_000;
export const PAYLOAD_PREVIEW_LENGTH = 1_000;
export const MAX_ERROR_LENGTH = 4_000;
/** A larger error of a crash reaches the asking entity without its own fields and its cause. */
export const MAX_THROWN_LENGTH = 32_000;
export const DEFAULT_MAILBOX = 1_024;
/** Tells between entities are admitted beyond a mailbox's capacity, up to this number. */
export const MAX_MAILBOX = 10_000;
/** The most timers of one entity, including those that have fired and are in its mailbox. */
export const MAX_TIMERS = 1_000;
/** Ten years. */
export const MAX_TIMER_MS = 3_650 * 86_400_000;
/** The shortest period of a repeating timer. */
export const MIN_PERIOD_MS = 100;
export const MAX_RETRY_DAYS = 30;
/** The time limit of an ask that names none, from a client and from an entity. */
export const DEFAULT_ASK_MS = 60_000;
export const DEFAULT_TURN_SECONDS = 60;
/** The longest that one request waits for its calls. */
export const MAX_WAIT_MS = 600_000;
/**
 * A worker stops reading the parts of a streamed reply while their unreported length reaches this. Each part counts `PART_OVERHEAD` more
 * than its length.
 */
export const MAX_UNREPORTED_PARTS = 256 * 1024;
export const PART_OVERHEAD = 16;
/** The limits of a new deployment: its stored entities, and the bytes of their states. */
export const DEFAULT_LIMITS = { entities: 1_000_000, bytes: 10 * 1024 ** 3 };
/** The idle entities that a worker keeps in memory. */
export const MAX_WARM_ENTITIES = 2_000;

/** The end of the advice for a retry that differs from its earlier tries. */
export const FORCE =
  'accept the difference with `corpgrid deployments retry NAME NUMBER --force`, or for a call with `--force` and its key';

/** The key of the answer to the request that stores the record with this key. */
export const storedKey = (key: string): string => `${key}\nstored`;
/** The key under which a turn stores the failure that it has got for an ask, whose entity may still answer. */
export const failedKey = (key: string): string => `${key}\nfailed`;

export const NAME_RULE = `1 to ${MAX_ID_LENGTH} characters without control characters, and not . or ..`;

/** For ids, and for the names of kinds, messages and timers. They are stored as text, and are segments of URLs. */
export function isName(text: unknown): text is string {
  return typeof text === 'string' && text.length <= MAX_ID_LENGTH && /^(?!\.\.?$)[^\p{Cc}\p{Cs}]+$/u.test(text);
}
