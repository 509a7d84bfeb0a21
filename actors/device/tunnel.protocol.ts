import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

/** The actor, on any coordinator, that passes an agent's frames to a user who is connected to the published ports of a shard. */
export const TunnelProtocol = protocol('tunnel', {
  fromAgent: tell<Uint8Array>(),
});
export type TunnelRef = Ref<typeof TunnelProtocol>;
