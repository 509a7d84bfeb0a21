import { setTimeout as sleep } from 'node:timers/promises';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import { askAgent } from '#agent/control/requests.ts';
import { ALLOW_LOCAL_NETWORK } from '#agent/link/local-network.ts';

const WAIT_MS = 20_000;
const POLL_MS = 500;

/**
 * Notes for the user about an agent's new service. On macOS the service may lack a permission that the command that installed it has, so this
 * waits until the agent in that state folder is connected.
 */
export async function confirmConnection(state: string, { platform = process.platform, waitMs = WAIT_MS } = {}): Promise<string[]> {
  if (platform !== 'darwin') return [];
  const deadline = performance.now() + waitMs;
  for (;;) {
    const status = (await askAgent(state, 'status')) as AgentStatus | undefined;
    if (status !== undefined && status.state !== 'offline') return [];
    if (performance.now() >= deadline) return [`warning: the service has not connected yet; ${ALLOW_LOCAL_NETWORK}`];
    await sleep(POLL_MS);
  }
}
