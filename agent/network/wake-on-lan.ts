import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { networkInterfaces } from 'node:os';

import { cacheReading, inBackground } from '#agent/telemetry/cached-reading.ts';
import { type Ask, run } from '#agent/telemetry/run.ts';
import type { MachineLimits } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { MAX_LANS, WakeInfo, type WakeOrder } from '#contract/agent/wake.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

const DISCARD_PORT = 9;
const NO_MAC = '00:00:00:00:00:00';

type LanInterface = Readonly<Record<'address' | 'netmask' | 'mac' | 'subnet', string>>;

/** The address with all bits outside the mask cleared, or set. */
function masked(address: string, netmask: string, fill: 0 | 255): string {
  const bytes = address.split('.').map(Number);
  return netmask
    .split('.')
    .map((mask, n) => ((bytes[n] ?? 0) & Number(mask)) | (fill & ~Number(mask)))
    .join('.');
}

/** The IPv4 interfaces that have a broadcast address. @param root a test's fake tree, which hides the interfaces that it lacks */
export function lanInterfaces(root = '/', all = networkInterfaces()): LanInterface[] {
  return Object.entries(all).flatMap(([name, addresses = []]) =>
    addresses.flatMap(({ family, internal, address, netmask, mac, cidr }) => {
      const bits = Number(cidr?.split('/')[1]);
      const isLan = family === 'IPv4' && !internal && mac !== NO_MAC && bits <= 30;
      return isLan && (root === '/' || existsSync(`${root}/sys/class/net/${name}`))
        ? { address, netmask, mac, subnet: `${masked(address, netmask, 0)}/${bits}` }
        : [];
    }),
  );
}

/** The default routers, and the text of the system's table of neighbours. */
async function readRouters(platform: NodeJS.Platform, root: string, ask: Ask): Promise<[routers: string[], neighbours: string]> {
  const all = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, found = '']) => found);
  if (platform === 'win32')
    return [all(await ask('route', ['print', '-4']), /^ *0\.0\.0\.0 +0\.0\.0\.0 +([\d.]+)/gm), await ask('arp', ['-a'])];
  if (platform === 'darwin')
    return [all(await ask('/usr/sbin/netstat', ['-rn']), /^default +([\d.]+) /gm), await ask('/usr/sbin/arp', ['-an'])];
  const routers = all(readKernelFile(`${root}/proc/net/route`), /^\S+\t0{8}\t(\w{8})/gm);
  return [routers.map((hex) => Buffer.from(hex, 'hex').reverse().join('.')), readKernelFile(`${root}/proc/net/arp`)];
}

/** Undefined if the machine has no subnet. */
export async function readWakeInfo(
  platform: NodeJS.Platform,
  root = '/',
  ask: Ask = run,
  interfaces = lanInterfaces(root),
): Promise<WakeInfo | undefined> {
  if (interfaces.length === 0) return undefined;
  const [routers = [], neighbours = ''] = await readRouters(platform, root, ask).catch(() => []);
  const lans = interfaces.map(({ address, netmask, mac, subnet }) => {
    const router = routers.find((one) => masked(one, netmask, 0) === masked(address, netmask, 0));
    const line = router && neighbours.split('\n').find((one) => one.split(/[\s()]/).includes(router));
    // macOS omits leading zeros, and Windows writes hyphens.
    const found =
      line
        ?.match(/(?:\w\w?[:-]){5}\w\w?/)?.[0]
        .replaceAll('-', ':')
        .replaceAll(/\b\w\b/g, '0$&') ?? NO_MAC;
    return { mac, subnet, ...(found !== NO_MAC && { router: sha256Hex(Buffer.from(found)).slice(0, 16) }) };
  });
  lans.sort((a, b) => Number(!a.router) - Number(!b.router));
  return WakeInfo.safeParse({ lans: lans.slice(0, MAX_LANS), timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone ?? '' }).data;
}

/** Adds the machine's networks to its vitals, for Wake-on-LAN: on a server unless `wake` is off, and on a desktop only if it is on. */
export function wakeReporter(
  clock: Clock,
  root?: string,
  read = readWakeInfo,
): (vitals: Vitals, sets: readonly MachineLimits[]) => Promise<Vitals> {
  const readOnce = async (): Promise<WakeInfo | undefined> => read(process.platform, root).catch(() => undefined);
  const readCached = inBackground(cacheReading(clock, readOnce, (info) => (info ? 60_000 : 10_000)));
  return async (vitals, sets) => {
    const choices = sets.map(({ wake }) => wake);
    const wake = !choices.includes('off') && (vitals.owner === 'unwatched' || choices.includes('on')) && (await readCached());
    return wake ? { ...vitals, wake } : vitals;
  };
}

/** The order only chooses among the machine's own interfaces, so no coordinator can direct a packet to another address or port. */
export async function sendWakePacket({ mac, subnet }: WakeOrder, root?: string): Promise<void> {
  const lanInterface = lanInterfaces(root).find((one) => one.subnet === subnet);
  if (lanInterface === undefined) throw new Error(`this machine has no interface in ${subnet}`);
  await using socket = createSocket('udp4');
  await once(socket.bind(0, lanInterface.address), 'listening');
  socket.setBroadcast(true);
  // The Wake-on-LAN "magic packet".
  const packet = Buffer.from('ff'.repeat(6) + mac.replaceAll(':', '').repeat(16), 'hex');
  await new Promise<void>((resolve, reject) => {
    socket
      .on('error', reject)
      .send(packet, DISCARD_PORT, masked(lanInterface.address, lanInterface.netmask, 255), (error) => (error ? reject(error) : resolve()));
  });
}
