import { mkdir, rename, writeFile } from 'node:fs/promises';
import path from 'node:path';

/** The files that Linux exposes for a machine whose battery is plugged in. */
export async function laptop(systemRoot: string): Promise<{ readonly systemRoot: string; readonly plug: (into: 0 | 1) => Promise<void> }> {
  const supplies = path.join(systemRoot, 'sys/class/power_supply');
  for (const [name, type] of Object.entries({ AC: 'Mains', BAT0: 'Battery' })) {
    await mkdir(path.join(supplies, name), { recursive: true });
    await writeFile(path.join(supplies, name, 'type'), `${type}\n`);
  }
  const plug = (into: 0 | 1): Promise<void> => writeFile(path.join(supplies, 'AC/online'), `${into}\n`);
  await plug(1);
  return { systemRoot, plug };
}

/** A machine on mains power whose user is away at first. `options` are those of its agent. */
export async function simulatedDesk(systemRoot: string) {
  const file = (name: string): string => path.join(systemRoot, name);
  async function user(is: 'present' | 'away'): Promise<void> {
    await writeFile(file('session.new'), `Seat=seat0\nClass=user\nActive=yes\nIdleHint=${is === 'away' ? 'yes' : 'no'}\n`);
    await rename(file('session.new'), file('session'));
  }
  await laptop(systemRoot);
  await mkdir(file('run/systemd/sessions/1'), { recursive: true });
  await writeFile(file('loginctl'), `#!/bin/sh\ncat '${file('session')}'\n`, { mode: 0o755 });
  await user('away');
  return { user, options: { hasUser: true, systemRoot, environment: { PATH: `${systemRoot}:${process.env['PATH']}` } } };
}
