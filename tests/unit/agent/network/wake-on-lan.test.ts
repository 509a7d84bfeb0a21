import { expect, it } from 'vitest';

import { lanInterfaces, readWakeInfo, wakeReporter } from '#agent/network/wake-on-lan.ts';
import { readToAgent } from '#contract/agent/agent-link-readers.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { systemTree } from '#tests/support/system-tree.ts';

const mac = '02:00:00:00:00:07';
const ETH = { family: 'IPv4', internal: false, address: '10.1.3.7', netmask: '255.255.254.0', cidr: '10.1.3.7/23', mac } as const;

it('reports the same subnet and router on Linux, macOS and Windows, and no tunnel', async () => {
  const others = [{ internal: true }, { mac: '00:00:00:00:00:00' }, { cidr: '10.1.3.7/31' }].map((change) => ({ ...ETH, ...change }));
  const links = lanInterfaces('/', { eth0: [ETH], others });
  const { root } = await systemTree({
    'proc/net/route': 'Iface\tDestination\tGateway\neth0\t00000000\t0102010A\t0003\n',
    'proc/net/arp': '10.1.2.11  0x1  0x2  02:00:00:00:00:99  *  eth0\n10.1.2.1  0x1  0x2  00:0a:5e:00:01:0b  *  eth0\n',
  });
  const outputs: Record<string, string> = {
    route: '          0.0.0.0          0.0.0.0         10.1.2.1         10.1.3.7     25\r\n',
    arp: 'Interface: 10.1.3.7 --- 0x4\r\n  10.1.2.1              00-0a-5e-00-01-0b     dynamic\r\n',
    '/usr/sbin/netstat': 'default            10.1.2.1           UGScg             en0\n',
    '/usr/sbin/arp': '? (10.1.2.1) at 0:a:5e:0:1:b on en0 ifscope [ethernet]\n',
  };
  const read = (platform: NodeJS.Platform) => readWakeInfo(platform, root, async (program) => outputs[program] ?? '', links);
  const linux = await read('linux');
  expect(linux?.lans).toEqual([{ mac, subnet: '10.1.2.0/23', router: expect.any(String) }]);
  expect([await read('darwin'), await read('win32')]).toEqual([linux, linux]);
});

it.each([
  ['away', [], false],
  ['away', ['on'], true],
  ['away', ['off', 'on'], false],
  ['unwatched', [], true],
  ['unwatched', ['off'], false],
] as const)('a machine whose user is %s reports its networks with wake %j: %s', async (owner, choices, reports) => {
  const report = wakeReporter({ now: () => 0, wall: () => 0 }, undefined, async () => ({ lans: [], timeZone: 'UTC' }));
  expect(
    'wake' in
      (await report(
        { ...UNKNOWN_VITALS, owner },
        choices.map((wake) => ({ wake })),
      )),
  ).toBe(reports);
});

it('an order can name neither an address, nor a port, nor other content', () => {
  const order = { type: 'wake', mac, subnet: '10.1.2.0/23' };
  expect(readToAgent(order)).toEqual(order);
  for (const change of [{ subnet: '10.1.2.9' }, { port: 53 }, { mac: `${mac}:00` }])
    expect(() => readToAgent({ ...order, ...change })).toThrow(Object.keys(change)[0]);
});
