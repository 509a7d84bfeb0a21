import { defineActor, type ActorDefinition, type Reply } from '#runtime/actor/actor.ts';
import { ActorClosed, MailboxFull } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { ActorRef, Ref } from '#runtime/actor/ref.ts';
import { contextOf, currentContext, traceparentOf, within } from '#runtime/observe/trace-context.ts';

import { type Ask, createActorExports, type ExportOptions } from './actor-exports.ts';
import { createBodyCodec, type BodyCodec, type RemoteAddress } from './body-codec.ts';
import type { NodeMessage } from './node-message.ts';
import type { PendingAsks } from './pending-asks.ts';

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

export interface RemoteActorsOptions extends ExportOptions {
  readonly me: string;
  readonly host: Host;
  readonly asks: PendingAsks;
  /** The protocols of the actors whose addresses may be sent inside messages. */
  readonly protocols: readonly Protocol[];
  /** A tell did not leave this node; the error says which and why. */
  readonly onDropped: (node: string, error: unknown) => void;
}

interface ProxyArgs {
  readonly tell: (name: string, payload: unknown) => void;
  readonly ask: (name: string, payload: unknown, reply: Reply<unknown>) => void;
}

interface Proxy {
  readonly ref: ActorRef;
  readonly address: RemoteAddress;
}

export function createRemoteActors(options: RemoteActorsOptions): RemoteActors {
  const { me } = options;
  const protocols = new Map(options.protocols.map((one) => [one.name, one]));
  let count = 0;
  const nextNumber = (): number => (count += 1);
  const codec = createBodyCodec({ toAddress, toRef });
  const exports = createActorExports(options, codec);
  const proxies = createProxies(options, codec, nextNumber);

  function toAddress(ref: ActorRef): RemoteAddress {
    const remote = proxies.addressOf(ref);
    if (remote !== undefined) return remote;
    const actorProtocol = protocolOf(ref);
    let name = exports.nameOf(ref);
    if (name === undefined) {
      name = `${nextNumber()} ${ref.path}`.slice(0, 200);
      exports.add(name, ref, actorProtocol);
    }
    return { node: me, name, protocol: actorProtocol.name };
  }

  function protocolOf(ref: ActorRef): Protocol {
    for (const one of protocols.values()) if (ref instanceof one.Ref) return one;
    throw new TypeError(`a ref to ${ref.path} cannot be sent to another node: its protocol is not registered`);
  }

  function toRef(address: RemoteAddress): ActorRef {
    const actorProtocol = protocols.get(address.protocol);
    if (actorProtocol === undefined) throw new RangeError(`the protocol '${address.protocol}' is unknown on this node`);
    if (address.node !== me) return proxies.refTo(address, actorProtocol);
    // The actor has ended. A ref to an actor that never existed behaves the same.
    return exports.refOf(address.name) ?? proxies.ended(actorProtocol);
  }

  return {
    codec,
    publish(name, ref, actorProtocol) {
      protocols.set(actorProtocol.name, actorProtocol);
      exports.add(name, ref, actorProtocol);
    },
    on<P extends Protocol>(node: string, name: string, actorProtocol: P): Ref<P> {
      // The proxy was made from this protocol.
      return proxies.refTo({ node, name, protocol: actorProtocol.name }, actorProtocol) as Ref<P>;
    },
    receive(from, message) {
      if (message.type === 'actor') within(contextOf(message.traceparent), () => exports.deliver(from, message));
      else if (message.type === 'ended') proxies.end({ node: from, name: message.to });
      else exports.watch(from, message.to);
    },
    forget(node, how) {
      proxies.forget(node, how);
      if (how === 'gone') exports.forget(node);
    },
  };
}

interface Proxies extends Pick<RemoteActors, 'forget'> {
  refTo(address: RemoteAddress, actorProtocol: Protocol): ActorRef;
  /** A ref to an actor that has ended. */
  ended(actorProtocol: Protocol): ActorRef;
  addressOf(ref: ActorRef): RemoteAddress | undefined;
  end(address: Pick<RemoteAddress, 'node' | 'name'>): void;
}

function createProxies({ system, peers, asks, onDropped }: RemoteActorsOptions, codec: BodyCodec, nextNumber: () => number): Proxies {
  const definitions = new Map<string, ActorDefinition<Protocol, ProxyArgs>>();
  const proxies = new Map<string, Proxy>();
  const addresses = new WeakMap<ActorRef, RemoteAddress>();

  function ended(actorProtocol: Protocol): ActorRef {
    const ref = system.spawn({
      id: `ended-${nextNumber()}`,
      actor: definitionOf(actorProtocol),
      restart: 'temporary',
      args: ENDED_ACTOR_ARGS,
    });
    void system.stop(ref);
    return ref;
  }

  function refTo(address: RemoteAddress, actorProtocol: Protocol): ActorRef {
    const key = `${address.node} ${address.name}`;
    const known = proxies.get(key);
    if (known !== undefined) return known.ref;
    const ref = system.spawn({
      id: `remote-${nextNumber()}`,
      actor: definitionOf(actorProtocol),
      restart: 'temporary',
      args: {
        tell(name, payload) {
          try {
            post(address, name, payload);
          } catch (error) {
            onDropped(address.node, error);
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
    proxies.set(key, { ref, address });
    addresses.set(ref, address);
    if (peers.send(address.node, { type: 'watch', to: address.name }) === 'closed') end(key);
    return ref;
  }

  /** @throws if the message cannot be sent: there is no link, its window is full, or it cannot carry the value */
  function post({ node, name: to }: RemoteAddress, name: string, payload: unknown, ask?: Ask): void {
    const traceparent = traceparentOf(currentContext());
    const body = codec.encode(payload);
    const admission = peers.send(node, { type: 'actor', to, name, body, ...(ask && { ask }), ...(traceparent && { traceparent }) });
    if (admission === 'full') throw new MailboxFull(`${to} on ${node}`, name);
    if (admission === 'closed') throw new ActorClosed(`${to} on ${node}`, name);
  }

  function definitionOf(actorProtocol: Protocol): ActorDefinition<Protocol, ProxyArgs> {
    let definition = definitions.get(actorProtocol.name);
    if (definition === undefined) {
      definition = defineActor<Protocol, ProxyArgs>({
        protocol: actorProtocol,
        mailbox: { capacity: 65_536 },
        start: (context, proxy) =>
          Object.fromEntries(
            Object.entries(actorProtocol.messages).map(([name, { kind }]) => [
              name,
              // The proxy takes its next message at once, so that asks do not queue behind each other.
              kind === 'ask'
                ? (payload: never) => context.answerLater<never>((reply) => proxy.ask(name, payload, reply))
                : (payload: never) => proxy.tell(name, payload),
            ]),
          ),
      });
      definitions.set(actorProtocol.name, definition);
    }
    return definition;
  }

  function end(key: string): void {
    const proxy = proxies.get(key);
    proxies.delete(key);
    if (proxy !== undefined) void system.stop(proxy.ref);
  }

  return {
    refTo,
    ended,
    addressOf: (ref) => addresses.get(ref),
    end: ({ node, name }) => end(`${node} ${name}`),
    forget(node, how) {
      for (const [key, { address }] of proxies) {
        if (address.node !== node) continue;
        if (how === 'gone' || peers.send(node, { type: 'watch', to: address.name }) === 'closed') end(key);
      }
    },
  };
}

const ENDED_ACTOR_ARGS: ProxyArgs = {
  tell: () => undefined,
  ask: (name, _payload, reply) => reply.reject(new ActorClosed('an actor that has ended', name)),
};
