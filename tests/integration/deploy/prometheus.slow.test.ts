import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';
import { parse, stringify } from 'yaml';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { startDaemon } from '#tests/support/daemon.ts';
import { startGrid } from '#tests/support/grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const RULES = path.join(ROOT, 'deploy/prometheus-alerts.yaml');
const { groups } = parse(readFileSync(RULES, 'utf8')) as { groups: { rules: { alert: string }[] }[] };
const { panels } = JSON.parse(readFileSync(path.join(ROOT, 'deploy/grafana-dashboard.json'), 'utf8')) as {
  panels: { title: string; targets: { expr: string }[] }[];
};

it('Prometheus scrapes a grid, and evaluates every query of the dashboard and every alert rule', async () => {
  const grid = await startGrid({ more: ['--tls', 'auto', '--backup', await temporaryFolder('backups')] });
  onTestFinished(() => grid.end());
  const agent = await grid.startAgent('desk');
  await grid.client.post('/api/pools', { name: 'lab', tenants: ['default'] });
  await grid.client.changePoolDevices('lab', 'add', [agent.device]);
  expect(await grid.corpgrid('run', '--no-workdir', '--out', `${grid.folder}/out`, '--', 'true')).toMatchObject({ code: 0 });
  await agent.stop();
  await grid.corpgrid('run', '--no-workdir', '--no-wait', '--array', '1-3', '--', 'true');

  const { key } = await grid.client.createKey({ name: 'prometheus', tenant: 'default', role: 'auditor' });
  const scrape = {
    job_name: 'corpgrid',
    scheme: 'https',
    tls_config: { ca_file: 'data/tls/cert.pem' },
    authorization: { credentials: key },
    static_configs: [{ targets: [new URL(grid.url).host] }],
  };
  writeFileSync(
    `${grid.folder}/prometheus.yml`,
    stringify({ global: { scrape_interval: '1s', evaluation_interval: '1s' }, rule_files: [RULES], scrape_configs: [scrape] }),
  );
  const port = await choosePort(realHost(), null);
  const flags = ['--config.file=prometheus.yml', '--storage.tsdb.path=series', `--web.listen-address=127.0.0.1:${port}`];
  const prometheus = await startDaemon([process.env['CORPGRID_PROMETHEUS'] ?? 'prometheus', ...flags], port, { cwd: grid.folder });
  onTestFinished(() => prometheus.end());

  async function api<T>(route: string): Promise<T> {
    const body = (await (await fetch(`http://127.0.0.1:${port}/api/v1/${route}`)).json()) as { data: T };
    expect(body, route).toEqual({ status: 'success', data: expect.anything() });
    return body.data;
  }
  async function seriesOf({ expr }: { expr: string }): Promise<unknown[]> {
    const query = expr.replaceAll('$job', 'corpgrid').replaceAll('$__rate_interval', '1m');
    return (await api<{ result: unknown[] }>(`query?query=${encodeURIComponent(query)}`)).result;
  }
  async function emptyPanels(): Promise<string[]> {
    const series = await Promise.all(panels.map(({ targets }) => Promise.all(targets.map(seriesOf))));
    return panels.filter((_, at) => series[at]?.some(({ length }) => length === 0)).map(({ title }) => title);
  }
  async function rules(): Promise<unknown[]> {
    return (await api<{ groups: { rules: unknown[] }[] }>('rules')).groups.flatMap((group) => group.rules);
  }

  const slowly = { interval: 1_000, timeout: 40_000 };
  // This grid has no crash, deployment or quota.
  await expect
    .poll(emptyPanels, slowly)
    .toEqual(['Actor restarts', 'Messages that deployments have set aside', 'Stored bytes of tenants with a quota']);
  const [demand = { expr: '' }] = panels.find(({ title }) => title === 'Demand by pool')?.targets ?? [];
  await expect
    .poll(() => seriesOf(demand), slowly)
    .toEqual([{ metric: { job: 'corpgrid', pool: 'lab' }, value: [expect.any(Number), '3'] }]);
  const expected = groups.flatMap((group) =>
    group.rules.map(({ alert }) => ({ name: alert, health: 'ok', state: /QueueStalled|NoDevices/.test(alert) ? 'pending' : 'inactive' })),
  );
  await expect.poll(rules, slowly).toMatchObject(expected);
});
