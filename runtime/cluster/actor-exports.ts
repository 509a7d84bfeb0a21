import { defineActor } from '#runtime/actor/actor.ts';
import { protocol, tell, type Protocol } from '#runtime/actor/protocol.ts';
import type { ActorRef } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';

import type { BodyCodec } from './body-codec.ts';
import { askByName, tellByName } from './call.ts';
import type { NodeMessage } from './node-message.ts';
import type { Peers } from './peers.ts';
import { refusalOf } from './refusals.ts';

export type Ask = NonNullable<Extract<NodeMessage, { type: 'actor' }>['ask']>;

/** An actor of this node to which other nodes have a ref. */
interface Export {
  readonly ref: ActorRef;
  readonly protocol: Protocol;
  readonly watchers: Set<string>;
}

const WatcherProtocol = protocol('exports', { watch: tell<{ name: string; ref: ActorRef }>() });

/** The actors of this node to which other nodes have a ref. It delivers their messages, and tells their watchers when they end. */
export interface ActorExports {
  add(name: string, ref: ActorRef, protocol: Protocol): void;
  nameOf(ref: ActorRef): string | undefined;
  /** Undefined if the actor has ended. */
  refOf(name: string): ActorRef | undefined;
  deliver(from: string, message: Extract<NodeMessage, { type: 'actor' }>): void;
  watch(from: string, name: string): void;
  forget(node: string): void;
}

export interface ExportOptions {
  readonly system: System;
  readonly peers: Pick<Peers, 'send'>;
  readonly onFault: (node: string, error: unknown) => void;
}

export function createActorExports({ system, peers, onFault }: ExportOptions, codec: BodyCodec): ActorExports {
  const exports = new Map<string, Export>();
  const names = new WeakMap<ActorRef, string>();

  const watcher = system.spawn({
    id: 'exports',
    restart: 'permanent',
    actor: defineActor({
      protocol: WatcherProtocol,
      mailbox: { capacity: 1_000_000 },
      start: (context) => ({
        watch({ name, ref }) {
          context.watch(ref, () => {
            const watchers = exports.get(name)?.watchers ?? [];
            exports.delete(name);
            for (const node of watchers) peers.send(node, { type: 'ended', to: name });
          });
        },
      }),
    }),
  });

  function deliver(from: string, { to, name, body, ask }: Extract<NodeMessage, { type: 'actor' }>): void {
    const exported = exports.get(to);
    if (exported === undefined) {
      peers.send(from, { type: 'ended', to });
      if (ask !== undefined) peers.send(from, refusalOf(ask.question, null, `${to} has ended`));
      return;
    }
    if (ask === undefined) {
      try {
        tellByName(exported.ref, exported.protocol, name, codec.decode(body));
      } catch (error) {
        onFault(from, error);
      }
      return;
    }
    answerOf(exported, name, body, ask)
      .then((value) => peers.send(from, { type: 'answer', question: ask.question, body: codec.encode(value) }))
      // This also covers an ask that cannot be decoded, and a reply that the link cannot carry.
      .catch((error: unknown) => peers.send(from, refusalOf(ask.question, error)));
  }

  async function answerOf({ ref, protocol: actorProtocol }: Export, name: string, body: Uint8Array, { timeoutMs }: Ask): Promise<unknown> {
    return askByName(ref, actorProtocol, name, codec.decode(body), timeoutMs);
  }

  return {
    add(name, ref, actorProtocol) {
      exports.set(name, { ref, protocol: actorProtocol, watchers: new Set() });
      names.set(ref, name);
      watcher.watch({ name, ref });
    },
    nameOf: (ref) => names.get(ref),
    refOf: (name) => exports.get(name)?.ref,
    deliver,
    watch(from, name) {
      const exported = exports.get(name);
      if (exported === undefined) peers.send(from, { type: 'ended', to: name });
      else exported.watchers.add(from);
    },
    forget(node) {
      for (const { watchers } of exports.values()) watchers.delete(node);
    },
  };
}
