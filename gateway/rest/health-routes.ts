import type { GatewayArgs } from '../context.ts';
import { reportScope } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import { gridMetrics } from './grid-metrics.ts';
import { PROMETHEUS_TEXT, prometheusText } from './prometheus-text.ts';
import { createReadiness } from './readiness.ts';

/** Monitoring endpoints (docs/operate/monitoring.md). The probes need no key, and the metrics contain only totals. */
export function healthRoutes(serve: Serve, args: GatewayArgs): void {
  const readiness = createReadiness(args);
  if (args.cluster !== undefined)
    args.cluster.storage.check = async () =>
      (await readiness()).missing.find(({ part }) => part === 'objects' || part === 'disk')?.message ?? null;

  /** Liveness only: restarting the process does not help when the database is unavailable. */
  serve('GET /healthz', () => ({ status: 'ok', version: args.version }));

  serve('GET /readyz', async ({ reply }) => {
    const { isReady, missing } = await readiness();
    return reply
      .code(isReady ? 200 : 503)
      .header('cache-control', 'no-store')
      .send({ status: isReady ? 'ready' : 'not ready', missing });
  });

  serve('GET /api/maintenance', () => args.maintenance());

  serve('GET /metrics', async ({ by, reply }) => {
    return reply.type(PROMETHEUS_TEXT).send(prometheusText(await gridMetrics(args, await readiness(), reportScope(by))));
  });
}
