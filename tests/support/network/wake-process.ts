import { sendWakePacket } from '#agent/network/wake-on-lan.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';

import { submitPicture, untilOver } from '../fault-job.ts';
import { startGrid } from '../grid.ts';
import { waitUntil } from '../wait-until.ts';
import { addressOf, createHosts, type HostName, run, start } from './hosts.ts';

/** The scene of wake.slow.test.ts. It prints what it has seen. `createHosts` refuses to run outside a new network namespace. */

await createHosts();
await run('a', 'ip link set eth0 address 02:00:00:00:00:0a');
await run('client', 'mkdir -p root/sys/class/net/eth0 root/run/systemd/sessions root/proc; ln -s /proc/self/net root/proc/net');
const database = await openDatabase({ dataFolder: process.cwd(), log: createLog('test', 'error') });
const grid = await startGrid({
  more: ['--listen', addressOf('client')],
  environment: { CORPGRID_TLS: 'auto', DATABASE_URL: database.url },
});
try {
  async function agentOn(host: HostName, url: string, isDesk: boolean) {
    await run(host, `ip route add default via ${addressOf('client')}`);
    const wrapper = ['nsenter', `--net=/run/netns/${host}`];
    const agent = await grid.startAgent(host, { url, wrapper, hasUser: isDesk, systemRoot: `${process.cwd()}/root` });
    await waitUntil('it is connected', async () => (await grid.client.device(agent.device)).load !== null);
    if (!isDesk) await grid.corpgrid('drain', host);
    return agent;
  }
  const desk = await agentOn('a', grid.url, true);
  for (const args of ['create office --tenants default', 'add office a', 'set office --wake on'])
    await grid.corpgrid('pools', ...args.split(' '));
  const adapter = start(
    'a',
    `${process.execPath} -e "dgram.createSocket('udp4').bind(9, '10.63.0.255').on('message', (m, from) => console.log(from.address, m.toString('hex')))"`,
  );
  const summary = () => grid.client.device(desk.device);
  // The API does not show the desk's networks, which come with a later heartbeat.
  const { lastSeenAt } = await summary();
  await waitUntil('the desk has reported again', async () => ((await summary()).lastSeenAt ?? 0) > (lastSeenAt ?? 0) + 7_000);
  desk.freeze();
  await grid.coordinator.stop();
  await grid.restartCoordinator();
  await waitUntil('the desk is asleep without a sender', async () => (await summary()).whyNotWoken !== undefined);
  const { stdout: list } = await grid.corpgrid('devices');

  const second = await grid.joinCoordinator();
  await agentOn('one', grid.url, false);
  await agentOn('two', second.url, false);
  const refusal = await sendWakePacket({ mac: '02:00:00:00:00:0a', subnet: `${addressOf('a')}/32` }).catch(String);
  const job = await submitPicture(grid.client, { side: 32, tile: 32, samples: 1, quorum: 1 });
  await waitUntil(
    'the job says why it waits',
    async () => (await grid.client.job(job)).waiting?.text === 'machines are being woken',
    60_000,
  );
  await waitUntil('the packets have arrived', () => adapter.output().split('\n').length > 2, 60_000);
  const packets = adapter.output().trim().split('\n').sort();
  desk.thaw();
  const { state } = await untilOver(grid.client, job);
  await desk.stop();
  await waitUntil(
    'the stopped desk is absent, and not asleep',
    () => summary().then((now) => now.state === 'absent' && !now.sleep),
    30_000,
  );
  await adapter.kill();
  process.stdout.write(JSON.stringify({ list, refusal, packets, state }));
} finally {
  await grid.end();
  await database.close();
}
