import { defineActor, type ActorDefinition, type Reply } from '#runtime/actor/actor.ts';
import { ActorClosed, MailboxFull } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { protocol, tell, type Protocol } from '#runtime/actor/protocol.ts';
import type { ActorRef, Ref } from '#runtime/actor/ref.ts';
import type { System } from '#runtime/actor/system.ts';
import { contextOf, currentContext, traceparentOf, within } from '#runtime/observe/trace-context.ts';

import { createBodyCodec, type BodyCodec, type RemoteAddress } from './body-codec.ts';
import { askByName, tellByName } from './call.ts';
import type { NodeMessage } from './node-message.ts';
import type { Peers } from './peers.ts';
import type { PendingAsks } from './pending-asks.ts';
import { refusalOf } from './refusals.ts';

/**
 * Refs to actors on other nodes. Each is a local proxy actor that forwards its messages. It can be told, asked and watched like any actor,
 * and ends when the remote actor or its node does.
 */
export interface RemoteActors {
  readonly codec: BodyCodec;
  /** Makes an actor of this node known to all others under a name. */
  publish(name: string, ref: ActorRef, protocol: Protocol): void;
  /** The actor that another node published under that name. */
  on<P extends Protocol>(node: string, name: string, protocol: P): Ref<P>;
  receive(from: string, message: Extract<NodeMessage, { type: 'actor' | 'watch' | 'ended' }>): void;
  /**
   * A session with the node has ended. Proxies might miss a termination, so they renew their watches if the node is alive, and stop
   * otherwise.
   */
  forget(node: string, how: 'gone' | 'cut'): void;
}

export interface RemoteActorsOptions {
  readonly me: string;
  readonly host: Host;
  readonly system: System;
  readonly peers: Pick<Peers, 'send'>;
  readonly asks: PendingAsks;
  /** The protocols of the actors whose addresses may be sent inside messages. */
  readonly protocols: readonly Protocol[];
  readonly onFault: (node: string, error: unknown) => void;
  /** A tell did not leave this node; the error says which and why. */
  readonly onDropped: (node: string, error: unknown) => void;
}

type Ask = NonNullable<Extract<NodeMessage, { type: 'actor' }>['ask']>;

/** An actor of this node to which other nodes have a ref. */
interface Export {
  readonly ref: ActorRef;
  readonly protocol: Protocol;
  readonly watchers: Set<string>;
}

interface ProxyArgs {
  readonly tell: (name: string, payload: unknown) => void;
  readonly ask: (name: string, payload: unknown, reply: Reply<unknown>) => void;
}

interface Proxy {
  readonly ref: ActorRef;
  readonly address: RemoteAddress;
}

const WatcherProtocol = protocol('exports', { watch: tell<{ name: string; ref: ActorRef }>() });

export function createRemoteActors(options: RemoteActorsOptions): RemoteActors {
  const { me, system, peers, asks } = options;
  const protocols = new Map(options.protocols.map((one) => [one.name, one]));
  const definitions = new Map<string, ActorDefinition<Protocol, ProxyArgs>>();
  const exports = new Map<string, Export>();
  const names = new WeakMap<ActorRef, string>();
  const proxies = new Map<string, Proxy>();
  const addresses = new WeakMap<ActorRef, RemoteAddress>();
  let count = 0;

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

  function exported(name: string, ref: ActorRef, of: Protocol): void {
    exports.set(name, { ref, protocol: of, watchers: new Set() });
    names.set(ref, name);
    watcher.watch({ name, ref });
  }

  function toAddress(ref: ActorRef): RemoteAddress {
    const remote = addresses.get(ref);
    if (remote !== undefined) return remote;
    const of = protocolOf(ref);
    let name = names.get(ref);
    if (name === undefined) {
      count += 1;
      name = `${count} ${ref.path}`.slice(0, 200);
      exported(name, ref, of);
    }
    return { node: me, name, protocol: of.name };
  }

  function protocolOf(ref: ActorRef): Protocol {
    for (const one of protocols.values()) if (ref instanceof one.Ref) return one;
    throw new TypeError(`a ref to ${ref.path} cannot be sent to another node: its protocol is not registered`);
  }

  function toRef(address: RemoteAddress): ActorRef {
    const of = protocols.get(address.protocol);
    if (of === undefined) throw new RangeError(`the protocol '${address.protocol}' is unknown on this node`);
    if (address.node !== me) return proxyOf(address, of).ref;
    const known = exports.get(address.name);
    // The actor has ended. A ref to an actor that never existed behaves the same.
    return known?.ref ?? ended(of);
  }

  function ended(of: Protocol): ActorRef {
    count += 1;
    const ref = system.spawn({ id: `ended-${count}`, actor: definitionOf(of), restart: 'temporary', args: NOWHERE });
    void system.stop(ref);
    return ref;
  }

  function proxyOf(address: RemoteAddress, of: Protocol): Proxy {
    const key = `${address.node} ${address.name}`;
    const known = proxies.get(key);
    if (known !== undefined) return known;
    count += 1;
    const ref = system.spawn({
      id: `remote-${count}`,
      actor: definitionOf(of),
      restart: 'temporary',
      args: {
        tell(name, payload) {
          try {
            post(address, name, payload);
          } catch (error) {
            options.onDropped(address.node, error);
          }
        },
        ask(name, payload, reply) {
          const { timeoutMs } = reply;
          const { question, answer } = asks.open(timeoutMs);
          answer.then(
            (value) => reply.resolve(value),
            (error: unknown) => reply.reject(error),
          );
          asks.sentTo(question, address.node);
          try {
            post(address, name, payload, { question, timeoutMs });
          } catch (error) {
            asks.refused(question, error);
          }
        },
      },
    });
    const proxy = { ref, address };
    proxies.set(key, proxy);
    addresses.set(ref, address);
    if (peers.send(address.node, { type: 'watch', to: address.name }) === 'closed') end(key);
    return proxy;
  }

  /** @throws if the message cannot be sent: there is no link, its window is full, or it cannot carry the value */
  function post({ node, name: to }: RemoteAddress, name: string, payload: unknown, ask?: Ask): void {
    const traceparent = traceparentOf(currentContext());
    const body = codec.encode(payload);
    const admission = peers.send(node, { type: 'actor', to, name, body, ...(ask && { ask }), ...(traceparent && { traceparent }) });
    if (admission === 'full') throw new MailboxFull(`${to} on ${node}`, name);
    if (admission === 'closed') throw new ActorClosed(`${to} on ${node}`, name);
  }

  function definitionOf(of: Protocol): ActorDefinition<Protocol, ProxyArgs> {
    let definition = definitions.get(of.name);
    if (definition === undefined) {
      definition = defineActor<Protocol, ProxyArgs>({
        protocol: of,
        mailbox: { capacity: 65_536 },
        start: (context, proxy) =>
          Object.fromEntries(
            Object.entries(of.messages).map(([name, { kind }]) => [
              name,
              // The proxy takes its next message at once, so that asks do not queue behind each other.
              kind === 'ask'
                ? (payload: never) => context.answerLater<never>((reply) => proxy.ask(name, payload, reply))
                : (payload: never) => proxy.tell(name, payload),
            ]),
          ),
      });
      definitions.set(of.name, definition);
    }
    return definition;
  }

  function end(key: string): void {
    const proxy = proxies.get(key);
    proxies.delete(key);
    if (proxy !== undefined) void system.stop(proxy.ref);
  }

  function actor(from: string, { to, name, body, ask }: Extract<NodeMessage, { type: 'actor' }>): void {
    const known = exports.get(to);
    if (known === undefined) {
      peers.send(from, { type: 'ended', to });
      if (ask !== undefined) peers.send(from, refusalOf(ask.question, null, `${to} has ended`));
      return;
    }
    if (ask === undefined) {
      try {
        tellByName(known.ref, known.protocol, name, codec.decode(body));
      } catch (error) {
        options.onFault(from, error);
      }
      return;
    }
    answerOf(known, name, body, ask)
      .then((value) => peers.send(from, { type: 'answer', question: ask.question, body: codec.encode(value) }))
      // This also covers an ask that cannot be decoded, and a reply that the link cannot carry.
      .catch((error: unknown) => peers.send(from, refusalOf(ask.question, error)));
  }

  async function answerOf({ ref, protocol: of }: Export, name: string, body: Uint8Array, { timeoutMs }: Ask): Promise<unknown> {
    return askByName(ref, of, name, codec.decode(body), timeoutMs);
  }

  const codec = createBodyCodec({ toAddress, toRef });

  return {
    codec,
    publish(name, ref, of) {
      protocols.set(of.name, of);
      exported(name, ref, of);
    },
    on<P extends Protocol>(node: string, name: string, of: P): Ref<P> {
      // The proxy was made from this protocol.
      return proxyOf({ node, name, protocol: of.name }, of).ref as Ref<P>;
    },
    receive(from, message) {
      if (message.type === 'actor') return within(contextOf(message.traceparent), () => actor(from, message));
      if (message.type === 'ended') return end(`${from} ${message.to}`);
      const known = exports.get(message.to);
      if (known === undefined) peers.send(from, { type: 'ended', to: message.to });
      else known.watchers.add(from);
    },
    forget(node, how) {
      for (const [key, { address }] of proxies) {
        if (address.node !== node) continue;
        if (how === 'gone' || peers.send(node, { type: 'watch', to: address.name }) === 'closed') end(key);
      }
      if (how === 'gone') for (const { watchers } of exports.values()) watchers.delete(node);
    },
  };
}

const NOWHERE: ProxyArgs = {
  tell: () => undefined,
  ask: (name, _payload, reply) => reply.reject(new ActorClosed('an actor that has ended', name)),
};
