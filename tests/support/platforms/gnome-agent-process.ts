import { inhibitorsOf } from '#agent/control/inhibitors.ts';
import { KeepAwake } from '#agent/control/keep-awake.ts';
import type { StateFolder } from '#agent/state/state-folder.ts';
import { openSensors } from '#agent/telemetry/sensors.ts';
import { watchVitals } from '#agent/telemetry/watch-vitals.ts';
import { realHost } from '#runtime/host.ts';
import type { Log } from '#runtime/observe/log.ts';

/** The sensors and inhibitors of an agent, which works if its argument is `working`. It prints each reading, and ends with its input. */

const host = realHost();
const { clock } = host;
const log = console as unknown as Log;
const gpus = { read: async () => [], stop: () => undefined };
const sensors = openSensors({
  clock,
  log,
  gpus,
  root: undefined,
  whileInUse: false,
  folder: { root: '/tmp', work: '/tmp' } as StateFolder,
});
const awake = new KeepAwake({ inhibitors: inhibitorsOf('linux'), clock, log });
watchVitals(
  host,
  () => sensors.read({ vitals: () => ({}) }),
  (vitals) => {
    void awake.update(process.argv[2] === 'working', vitals);
    console.log(JSON.stringify(vitals));
  },
);
process.stdin.resume().on('end', () => process.exit());
