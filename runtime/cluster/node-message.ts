import { z } from 'zod';

/** All messages between two nodes of a cluster. Their bodies are encoded by `createBodyCodec`, and may contain actor addresses. */

const Epoch = z.number().int().nonnegative();
const Partition = z.number().int().min(0).max(65_535);
const NodeId = z.string().min(1).max(100);
/** The maximum length of a refusal. A longer one would end the sender's session. */
export const MAX_TEXT_LENGTH = 10_000;
const Body = z.custom<Uint8Array>((value) => value instanceof Uint8Array);
/** Numbers the asks of one sender. */
const Question = z.number().int().nonnegative();
const Incarnation = z.strictObject({ id: NodeId, incarnation: z.number().int().positive() });
/** The trace that the message belongs to, if any. */
const Traceparent = z.string().max(100).optional();

const EntityMessage = z.strictObject({
  type: z.literal('entity'),
  kind: z.string().min(1).max(100),
  id: z.string().min(1).max(500),
  partition: Partition,
  /** The epoch at which the sender believes that the receiver owns the partition. */
  epoch: Epoch,
  name: z.string().min(1).max(100),
  body: Body,
  /** Present for an ask, and absent for a tell. */
  ask: z.strictObject({ question: Question, timeoutMs: z.number().positive() }).optional(),
  traceparent: Traceparent,
});
export type EntityMessage = z.infer<typeof EntityMessage>;

export const NodeMessage = z.discriminatedUnion('type', [
  EntityMessage,
  /** The receiver is not the owner. It returns the message with what it knows about the partition. */
  z.strictObject({ type: z.literal('bounced'), message: EntityMessage, epoch: Epoch, owner: NodeId.nullable() }),
  /** Probes are answered in order, so the reply shows that all earlier bounces have arrived. */
  z.strictObject({ type: z.literal('probe'), partition: Partition, probe: Question }),
  z.strictObject({ type: z.literal('probed'), partition: Partition, probe: Question }),
  z.strictObject({
    type: z.literal('actor'),
    /** A name that the receiver has published, or under which it has exported a ref. */
    to: z.string().min(1).max(200),
    name: z.string().min(1).max(100),
    body: Body,
    ask: z.strictObject({ question: Question, timeoutMs: z.number().positive() }).optional(),
    traceparent: Traceparent,
  }),
  z.strictObject({ type: z.literal('answer'), question: Question, body: Body }),
  z.strictObject({
    type: z.literal('refusal'),
    question: Question,
    code: z.string().max(100),
    message: z.string().max(MAX_TEXT_LENGTH),
    path: z.string().max(1_000).optional(),
    fix: z.string().max(MAX_TEXT_LENGTH).optional(),
  }),
  /** Asks the receiver to report when this actor of its own has ended. */
  z.strictObject({ type: z.literal('watch'), to: z.string().min(1).max(200) }),
  z.strictObject({ type: z.literal('ended'), to: z.string().min(1).max(200) }),
  /** The sender owns these partitions now. */
  z.strictObject({ type: z.literal('owned'), life: Incarnation, epochs: z.array(z.tuple([Partition, Epoch])).max(65_536) }),
  /** Reports higher epochs for the receiver's partitions than the database has, which means that the database has lost commits. */
  z.strictObject({ type: z.literal('seen'), epochs: z.array(z.tuple([Partition, Epoch])).max(65_536) }),
  /** Asks the receiver to poll the database. */
  z.strictObject({ type: z.literal('look') }),
  /** The sender's link to the incarnation `life` has fallen silent, or (`heard`) works again. */
  z.strictObject({ type: z.literal('silent'), life: Incarnation }),
  z.strictObject({ type: z.literal('heard'), life: Incarnation }),
]);
export type NodeMessage = z.infer<typeof NodeMessage>;
