import { sizeText } from '../../data/size-text.ts';
import { roughDuration } from '../interruptions.ts';
import type { Maintenance } from '../upkeep/maintenance.ts';

const DAY_MS = 86_400_000;
/** As in deploy/prometheus-alerts.yaml. */
const MAX_BACKUP_AGE_MS = 2 * DAY_MS;
const MIN_CERTIFICATE_MS = 28 * DAY_MS;

export interface MaintenanceLine {
  readonly subject: string;
  readonly text: string;
  /** Present if the admin must act. */
  readonly fix?: string;
}

/** For `corpgrid doctor` and the overview. */
export function maintenanceLines(state: Maintenance): MaintenanceLine[] {
  const { at, disk, certificateEndsAt: endsAt } = state;
  const lines: MaintenanceLine[] = [
    { subject: 'Last backup', ...backupWords(state) },
    {
      subject: 'Coordinator disk',
      text: `${sizeText(disk.freeBytes)} of ${sizeText(disk.totalBytes)} free`,
      ...(disk.isShort && { fix: 'delete finished jobs and run `corpgrid objects sweep`, or enlarge the disk' }),
    },
  ];
  if (endsAt === null) return lines;
  return lines.concat({
    subject: 'Certificate',
    text: `${endsAt < at ? 'expired on' : 'valid until'} ${new Date(endsAt).toISOString().slice(0, 10)}`,
    ...(endsAt - at < MIN_CERTIFICATE_MS && { fix: 'renew the certificate in the file of `--tls-cert`' }),
  });
}

function backupWords({ at, backup }: Maintenance): Omit<MaintenanceLine, 'subject'> {
  if (backup === null) return { text: 'none; `corpgrid up --backup DIR` makes one every day' };
  const ageMs = at - (backup.lastAt ?? at);
  const age = roughDuration(Math.abs(ageMs) / 1_000);
  const text = backup.lastAt === null ? 'none yet' : `${age} ${ageMs < 0 ? 'ahead of the clock' : 'ago'}`;
  const fix = 'remove the cause; `corpgrid db backup DIR --data DATA` on the coordinator then makes a backup at once';
  if (backup.problem !== null) return { text: `${text}; ${backup.problem}`, fix };
  return { text, ...(ageMs > MAX_BACKUP_AGE_MS && { fix: 'check the disk of the backups, and the coordinator’s log and clock' }) };
}
