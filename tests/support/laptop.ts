import { mkdir, writeFile } from 'node:fs/promises';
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
