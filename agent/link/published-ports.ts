import type { SandboxLoopback } from '#agent/sandbox/process-tree.ts';
import type { ExecChannel } from '#contract/exec/exec.ts';
import { TunnelEnd, type TunnelOptions } from '#runtime/tunnel/tunnel-end.ts';

export interface PublishedPorts {
  /** Answers the client's keep-alive and close requests. */
  readonly channel: ExecChannel;
  readonly tunnel: TunnelEnd;
}

/** An exec session that connects its client to these ports of a sandbox, and to no others. */
export function publishPorts(
  loopback: SandboxLoopback,
  ports: readonly number[],
  link: Pick<TunnelOptions, 'send' | 'onData'>,
): PublishedPorts {
  const tunnel = new TunnelEnd({ ...link, connect: async (port) => (ports.includes(port) ? loopback.connect(port) : null) });
  return {
    tunnel,
    async channel({ action }) {
      // What the program wrote before its end is still delivered.
      if (action === 'close' || (loopback.hasEnded && tunnel.isDrained)) tunnel.close();
      return tunnel.isClosed ? { refusal: 'ended' } : {};
    },
  };
}
