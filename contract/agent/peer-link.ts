import { z } from 'zod';

import { canonicalBytes } from '#runtime/identity/canonical.ts';

import { Body, DeviceId, JobId, Label, OBJECT_LIMIT, PublicKey, Sha256, Signature, SignedRequest } from '../primitives.ts';
import { DataTerms } from './erasure-link.ts';

/** How agents get large objects in chunks, from the store and from each other. */

export const MAX_LISTED_OBJECTS = 128;

const Position = z.number().int().min(0).max(OBJECT_LIMIT);

/** A large object of an attempt's command. */
export const ListedObject = z.strictObject({
  object: Sha256,
  list: Body,
  /** The grid's signature of `grantBytes`. With it, any coordinator can tell that the object belongs to the job. Absent: only this shard needs it. */
  grant: Signature.optional(),
});
export type ListedObject = z.infer<typeof ListedObject>;

export function grantBytes(job: string, object: string, list: string): Uint8Array {
  return canonicalBytes(['corpgrid.grant.v1', job, object, list]);
}

/** Lets the holder of the key `receiver` read one object from the device `source`. */
export const Ticket = z.strictObject({
  object: Sha256,
  source: DeviceId,
  receiver: PublicKey,
  /** On the coordinator's clock. */
  expiresAt: z.number().int(),
  /** The grid's signature of `ticketBytes`. */
  signature: Signature,
});
export type Ticket = z.infer<typeof Ticket>;

export function ticketBytes({ object, source, receiver, expiresAt }: Omit<Ticket, 'signature'>): Uint8Array {
  return canonicalBytes(['corpgrid.ticket.v1', object, source, receiver, expiresAt]);
}

/** The `IP:PORT` at which a device serves chunks. */
const PeerAddresses = z.array(z.string().regex(/^[\da-f.:[\]]{1,60}$/i)).max(4);

/** The work that an object belongs to. It decides which devices may have the object. */
export const ObjectUse = z.union([
  z.strictObject({ job: JobId, list: Sha256, grant: Signature }),
  /** The object is a file of this stored model. */
  z.strictObject({ model: Label }),
]);
export type ObjectUse = z.infer<typeof ObjectUse>;

export const PEER_COMMANDS = [
  /** Whether one of the device's pools has peers. An agent sends no report of this file without it. `now` corrects its clock for tickets. */
  z.strictObject({ type: z.literal('peering'), serve: z.boolean(), now: z.number().int() }),
  /** The reply to a `holding` that is `fetching`: the peers to read from, the best first. Without any, the store is the source. */
  z.strictObject({
    type: z.literal('sources'),
    object: Sha256,
    peers: z.array(z.strictObject({ key: PublicKey, addresses: PeerAddresses, ticket: Ticket })).max(3),
  }),
  /** Has a serving device fetch an object for the others of its site. For a model, `list` has the form of `FileDelivery.chunks`. */
  z.strictObject({
    type: z.literal('seed'),
    object: Sha256,
    size: Position,
    get: SignedRequest,
    list: Body,
    use: ObjectUse,
    /** Present for the object of a job. */
    terms: DataTerms.optional(),
  }),
] as const;

export const PEER_REPORTS = [
  /** Sent when the state changes, every few seconds while `fetching`, and for each complete object in a new session. */
  z.strictObject({
    type: z.literal('holding'),
    object: Sha256,
    use: ObjectUse,
    state: z.enum(['fetching', 'complete', 'dropped']),
    /** The end of the last chunk that it has received. */
    position: Position,
    /** Other devices can read the object from this one. */
    forwards: z.boolean(),
    /** The sources that were unreachable or wrong. The coordinator avoids them for this device only. */
    failed: z.array(DeviceId).max(16).optional(),
  }),
  /** Where the device listens for peers. Empty when it has stopped. */
  z.strictObject({ type: z.literal('serving'), addresses: PeerAddresses }),
] as const;

export type PeerCommand = z.infer<(typeof PEER_COMMANDS)[number]>;
export type PeerReport = z.infer<(typeof PEER_REPORTS)[number]>;
export type Holding = Extract<PeerReport, { type: 'holding' }>;
export type SeedOrder = Extract<PeerCommand, { type: 'seed' }>;
export type PeerSource = Extract<PeerCommand, { type: 'sources' }>['peers'][number];
