import { protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

/** The client of published ports, on any coordinator. */
export const TunnelProtocol = protocol('tunnel', {
  fromAgent: tell<Uint8Array>(),
});
export type TunnelRef = Ref<typeof TunnelProtocol>;
