import { pause } from '#runtime/actor/pause.ts';
import { CLUSTER_TIMES } from '#runtime/cluster/cluster-options.ts';
import { ConnectionLost, type Pace } from '#tests/support/memory-store/transaction.ts';
import type { SimulatedCoordinator } from '#tests/support/simulated-coordinator.ts';

import type { Grid } from './grid-model.ts';

/** The database as one coordinator sees it: statements have latency, fail before or after taking effect, and wait for a frozen client. */
export function paceFor(coordinator: SimulatedCoordinator, grid: () => Grid): Pace {
  return (moment, what) => {
    const { host, weather, promises, seals, trace, coordinators, strike, calendar } = grid();
    const { process } = coordinator;
    if (moment === 'answer') {
      promises.committed(coordinator.name, what);
      seals.committed(what.epochs);
      grid().workload?.committed(what.method);
      if (what.epochs.size > 0) trace.note(`${coordinator.name} ${what.method}`);
      for (const one of coordinators.values()) if (reliesOnLease(one, grid())) promises.leased(one.name, calendar.host.clock.wall());
      promises.deadlocked();
      promises.ledgersAddUp(coordinator);
      if (coordinator.system !== null) promises.balanced(coordinator.system);
      // Between the commit and its notification.
      if (what.epochs.size > 0 || what.method === 'takeOver') strike?.(coordinator, what.method);
    }
    if (moment === 'row')
      return host.random() < 0.97 ? undefined : pause(host, host.random() * weather.statementMs).then(() => process.running());
    const isAway = weather.down || weather.unreachableFrom === coordinator.address;
    if ((isAway && moment !== 'answer') || (weather.failures > 0 && host.random() < weather.failures / 8)) {
      return pause(host, host.random() * weather.statementMs)
        .then(() => process.running())
        .then(() => Promise.reject(new ConnectionLost()));
    }
    // Most statements take too little time for a timer. The others let other work interleave.
    if (host.random() < 0.6) return process.state === 'running' ? undefined : process.running();
    return pause(host, host.random() * weather.statementMs).then(() => process.running());
  };
}

/** A lease that a failover has changed is a different lease, and one issued before the clock was set proves nothing. */
function reliesOnLease({ cluster, process }: SimulatedCoordinator, { failedOverAt, skewedAt, host }: Grid): boolean {
  return (
    process.state === 'running' && cluster?.isHeld === true && host.clock.now() - Math.max(failedOverAt, skewedAt) > CLUSTER_TIMES.ttlMs
  );
}
