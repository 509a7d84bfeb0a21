/** The process of a simulated fleet (fleet.ts). */
import { mapBounded } from '#runtime/map-bounded.ts';

import type { FleetOrder, FleetStatus } from './fleet.ts';
import { startIdleAgent } from './idle-agent.ts';

const REPORT_MS = 50;
const MAX_PARALLEL_ENROLMENTS = 64;

const status = { connected: 0, disconnects: 0 } satisfies FleetStatus;

function onChange(isConnected: boolean): void {
  status.connected += isConnected ? 1 : -1;
  if (!isConnected) status.disconnects += 1;
}

process.on('disconnect', () => process.exit(0));
process.once('message', ({ count, tokens, ...options }: FleetOrder) => {
  setInterval(() => process.send?.(status), REPORT_MS);
  const indices = Array.from({ length: count }, (_, index) => index);
  // A failure ends the process, which the parent reports.
  void mapBounded(indices, MAX_PARALLEL_ENROLMENTS, (index) =>
    startIdleAgent({ ...options, token: tokens[index % tokens.length] ?? '', index, onChange }),
  );
});
