import { roughDuration } from '../../data/duration-text.ts';
import { sizeText } from '../../data/size-text.ts';
import type { Maintenance } from '../upkeep/maintenance.ts';

const DAY_MS = 86_400_000;
/** As in deploy/prometheus-alerts.yaml. */
const MAX_BACKUP_AGE_MS = 2 * DAY_MS;
const MIN_CERTIFICATE_MS = 28 * DAY_MS;
const MIN_DISK_MS = 14 * DAY_MS;

export interface MaintenanceLine {
  readonly subject: string;
  readonly text: string;
  /** Present if the admin must act. */
  readonly fix?: string;
}

/** For `corpgrid doctor` and the overview. */
export function maintenanceLines(state: Maintenance): MaintenanceLine[] {
  const { at, certificateEndsAt: endsAt } = state;
  const lines: MaintenanceLine[] = [
    { subject: 'Last backup', ...backupWords(state) },
    ...sweepLines(state),
    { subject: 'Coordinator disk', ...diskWords(state) },
  ];
  if (endsAt === null) return lines;
  return lines.concat({
    subject: 'Certificate',
    text: `${endsAt < at ? 'expired on' : 'valid until'} ${new Date(endsAt).toISOString().slice(0, 10)}`,
    ...(endsAt - at < MIN_CERTIFICATE_MS && { fix: 'renew the certificate in the file of `--tls-cert`' }),
  });
}

function diskWords({ at, disk }: Maintenance): Omit<MaintenanceLine, 'subject'> {
  const { inodes } = disk;
  const space = `${sizeText(disk.freeBytes)} of ${sizeText(disk.totalBytes)} free`;
  const spaceEnd = soonText(at, disk.fullAt);
  const inodesEnd = soonText(at, inodes?.fullAt);
  const parts = [spaceEnd === null ? space : `${space}, full ${spaceEnd}`];
  if (inodes !== undefined && (inodes.isShort || inodesEnd !== null)) {
    const left = `${inodes.free.toLocaleString('en')} of ${inodes.total.toLocaleString('en')} inodes (one for each file) free`;
    parts.push(inodesEnd === null ? left : `${left}, none ${inodesEnd}`);
  }
  const fix = 'delete finished jobs and run `corpgrid objects sweep`, or enlarge the disk';
  return { text: parts.join('; '), ...((disk.isShort || spaceEnd !== null || inodesEnd !== null) && { fix }) };
}

/** Says when something runs out; null unless that is within two weeks. */
function soonText(now: number, fullAt: number | null = null): string | null {
  if (fullAt === null || fullAt - now >= MIN_DISK_MS) return null;
  const days = Math.ceil((fullAt - now) / DAY_MS);
  return `within ${days <= 1 ? 'a day' : `${days} days`} at the recent rate`;
}

function sweepLines({ at, sweep }: Maintenance): MaintenanceLine[] {
  if (sweep === undefined) return [];
  const subject = 'Last sweep';
  const text = ageText(at, sweep.lastAt);
  if (sweep.problem === null) return [{ subject, text }];
  const fix = 'remove the cause, and run `corpgrid objects sweep`; until then, old jobs and unused files may stay';
  return [{ subject, text: `${text}; the last try failed: ${sweep.problem}`, fix }];
}

function ageText(now: number, lastAt: number | null): string {
  if (lastAt === null) return 'none yet';
  return `${roughDuration(Math.abs(now - lastAt) / 1_000)} ${now < lastAt ? 'ahead of the clock' : 'ago'}`;
}

function backupWords({ at, backup }: Maintenance): Omit<MaintenanceLine, 'subject'> {
  if (backup === null) return { text: 'none; `corpgrid up --backup DIR` makes one every day' };
  const ageMs = at - (backup.lastAt ?? at);
  const text = ageText(at, backup.lastAt);
  const fix = 'remove the cause; `corpgrid db backup DIR --data DATA` on the coordinator then makes a backup at once';
  if (backup.problem !== null) return { text: `${text}; ${backup.problem}`, fix };
  return { text, ...(ageMs > MAX_BACKUP_AGE_MS && { fix: 'check the disk of the backups, and the coordinator’s log and clock' }) };
}
