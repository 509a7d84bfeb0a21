import { existsSync } from 'node:fs';
import path from 'node:path';

import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

import { run } from './run.ts';

const NETWORK_MANAGER = ['org.freedesktop.NetworkManager', '/org/freedesktop/NetworkManager', 'org.freedesktop.NetworkManager'];

/** Whether the system marks its main link as metered. False if the system cannot be asked. */
export async function isMetered(platform: NodeJS.Platform, root = '/', ask = run, load = loadWin32): Promise<boolean> {
  try {
    if (platform === 'linux') {
      if (!existsSync(path.join(root, 'run/NetworkManager'))) return false;
      // NMMetered: 1 is set by the user, and 3 is guessed, as for a phone's hotspot.
      return /^u [13]$/m.test(await ask('busctl', ['--auto-start=no', 'get-property', ...NETWORK_MANAGER, 'Metered']));
    }
    if (root !== '/') return false;
    if (platform === 'darwin') {
      const link = /interface: (\w+)/.exec(await ask('/sbin/route', ['-n', 'get', 'default']))?.[1];
      // A hotspot is expensive, and a link in Low Data Mode is constrained.
      return link !== undefined && /flags=.*\b(?:expensive|constrained)\b/i.test(await ask('/sbin/ifconfig', ['-v', link]));
    }
    const hint = { ConnectivityCost: 0 };
    return load().call('GetNetworkConnectivityHint', hint) === 0 && hint.ConnectivityCost >= WIN.NetworkConnectivityCostHintFixed;
  } catch {
    return false;
  }
}
