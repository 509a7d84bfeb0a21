import { poolsField } from '#store/pools.ts';
import { OPEN_SHARD_STATES, VOTING_ATTEMPT_STATES } from '#store/rules/shard-rules.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import { isTemporary } from '#store/principal.ts';
import type { MemoryDevice, Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

type Devices = Pick<
  Store,
  | 'enrol'
  | 'findDevice'
  | 'listDevices'
  | 'retireDevices'
  | 'setSleepNote'
  | 'setPendingUpdate'
  | 'dropPendingUpdate'
  | 'openSession'
  | 'renewSessions'
  | 'setDeviceState'
  | 'setDrain'
  | 'rotateKey'
  | 'formerKeys'
>;

export function deviceMethods(connection: Connection, tables: Tables): Devices {
  return {
    enrol: (tokenHash, device, at) =>
      connection.transaction('enrol', async (tx) => {
        await tx.statement();
        await tx.lock('token', [tokenHash], 'update');
        const token = tables.tokens.get(tokenHash);
        if (!token) return null;
        await tx.statement();
        const known = [...tables.devices.values()].find(({ row }) => row.publicKey === device.publicKey);
        if (known) await tx.lock('device', [known.row.id], 'update');
        if (known?.row.state === 'revoked' || tables.formerKeys.some((key) => key.publicKey === device.publicKey)) return null;
        if (known?.enrolledWith === tokenHash) return { ...known.row };
        if (token.usesLeft === 0 || token.expiresAt <= at) return null;
        await tx.statement();
        tx.set(token, { usesLeft: token.usesLeft - 1 });
        if (known) return { ...known.row };
        await tx.statement();
        await tx.lock('device', [device.id], 'update');
        await tx.lock('device key', [device.publicKey], 'update');
        if (tables.devices.has(device.id)) throw new Error(`Device ${device.id} already exists with another key.`);
        if ([...tables.devices.values()].some(({ row }) => row.publicKey === device.publicKey))
          throw new Error('duplicate key: a device with this public key already exists.');
        const row: DeviceRow = {
          ...device,
          name: storableText(device.name),
          state: 'enrolled',
          sessionEpoch: 0,
          capabilities: null,
          lastSeenAt: null,
          enrolledAt: at,
          principal: token.principal,
          trusted: token.trusted,
          ...(token.builder === true && { builder: true }),
          ...poolsField(token.pools),
        };
        tx.put(tables.devices, row.id, { row, enrolledWith: tokenHash });
        return { ...row };
      }),
    findDevice: (id) =>
      connection.read('findDevice', () => {
        const device = tables.devices.get(id);
        return device ? { ...device.row } : null;
      }),
    retireDevices: (seenBefore, only) =>
      connection.transaction('retireDevices', async (tx) => {
        await tx.statement();
        const isDue = ({ row }: MemoryDevice) =>
          !row.retired && row.state !== 'revoked' && isTemporary(row.principal) && (row.lastSeenAt ?? row.enrolledAt) < seenBefore;
        const due = [...tables.devices.values()].filter((device) => isDue(device) && device.row.id === (only ?? device.row.id));
        await tx.lock(
          'device',
          due.map(({ row }) => row.id),
          'no key update',
        );
        return due.filter(isDue).map((device) => {
          tx.set<MemoryDevice>(device, {
            row: { ...device.row, retired: true, state: 'absent', sessionEpoch: device.row.sessionEpoch + 1 },
          });
          return device.row.id;
        });
      }),
    setDrain: drainSetter(connection, tables),
    setSleepNote: sleepNoteSetter(connection, tables),
    ...pendingUpdateMethods(connection, tables),
    listDevices: (ids) =>
      connection.read('listDevices', () =>
        [...(ids ? new Set(ids.flatMap((id) => tables.devices.get(id) ?? [])) : tables.devices.values())]
          .flatMap(({ row }) => (ids || !row.retired ? { ...row } : []))
          .sort((a, b) => a.enrolledAt - b.enrolledAt || (a.id < b.id ? -1 : 1)),
      ),
    openSession: (id, capabilities, at) =>
      connection.transaction('openSession', async (tx) => {
        await tx.statement();
        await tx.lock('device', [id], 'no key update');
        const device = tables.devices.get(id);
        if (!device || device.row.state === 'revoked' || device.row.retired) return null;
        const row: DeviceRow = {
          ...device.row,
          sessionEpoch: device.row.sessionEpoch + 1,
          state: connectedState(device.row.drainEndsAt),
          capabilities: structuredClone(capabilities),
          lastSeenAt: at,
        };
        tx.set<MemoryDevice>(device, { row });
        await tx.statement();
        const attempts = [...tables.attempts.values()].filter((attempt) => {
          if (attempt.device !== id || !VOTING_ATTEMPT_STATES.includes(attempt.state)) return false;
          const shard = tables.shards.get(attempt.shardId);
          return shard !== undefined && OPEN_SHARD_STATES.includes(shard.state);
        });
        return { sessionEpoch: row.sessionEpoch, device: { ...row }, attempts: attempts.map((attempt) => ({ ...attempt })) };
      }),
    renewSessions: async (sessions, at) => {
      if (sessions.length === 0) return new Set();
      return connection.transaction('renewSessions', async (tx) => {
        await tx.statement();
        // The statement waits only for rows that matched its snapshot, and checks the condition again after the wait.
        const matched = sessions.filter(({ device, sessionEpoch }) => isCurrent(tables.devices.get(device), sessionEpoch));
        await tx.lock(
          'device',
          matched.map(({ device }) => device),
          'no key update',
        );
        const renewed = new Set<string>();
        for (const { device: id, sessionEpoch } of matched) {
          const known = tables.devices.get(id);
          if (!isCurrent(known, sessionEpoch)) continue;
          tx.set<MemoryDevice>(known, { row: { ...known.row, lastSeenAt: at } });
          renewed.add(id);
        }
        return renewed;
      });
    },
    setDeviceState: (id, sessionEpoch, state, at) =>
      connection.transaction('setDeviceState', async (tx) => {
        const ends = state === 'revoked' && sessionEpoch === null;
        await tx.statement();
        if (ends) await tx.lock('manifest log', ['all'], 'no key update');
        await tx.lock('device', [id], 'no key update');
        const device = tables.devices.get(id);
        if (!device || (sessionEpoch !== null && !isCurrent(device, sessionEpoch))) return false;
        if (!ends && device.row.state === 'revoked') return false;
        const { retired: _retired, ...listed } = device.row;
        tx.set<MemoryDevice>(device, {
          row: { ...(ends ? listed : device.row), state: state === 'present' ? connectedState(listed.drainEndsAt) : state },
        });
        const { publicKey } = device.row;
        if (!ends || tables.formerKeys.some((key) => key.publicKey === publicKey)) return true;
        tx.append(tables.formerKeys, { device: id, publicKey, reason: 'revoked', until: tables.manifestLog.length, at });
        return true;
      }),
    rotateKey: (id, { from, to }, at) =>
      connection.transaction('rotateKey', async (tx) => {
        await tx.statement();
        await tx.lock('manifest log', ['all'], 'no key update');
        await tx.statement();
        await tx.lock('device', [id], 'update');
        await tx.lock('device key', [to], 'update');
        const device = tables.devices.get(id);
        if (!device || device.row.publicKey !== from || device.row.state === 'revoked' || device.row.retired) return false;
        const isTaken = [...tables.devices.values()].some(({ row }) => row.publicKey === to);
        if (isTaken || tables.formerKeys.some((key) => key.publicKey === to)) return false;
        tx.set<MemoryDevice>(device, { row: { ...device.row, publicKey: to, sessionEpoch: device.row.sessionEpoch + 1 } });
        tx.append(tables.formerKeys, { device: id, publicKey: from, reason: 'rotated', until: tables.manifestLog.length, at });
        return true;
      }),
    formerKeys: () => connection.read('formerKeys', () => tables.formerKeys.map((key) => ({ ...key }))),
  };
}

const connectedState = (drainEndsAt: number | null | undefined): DeviceRow['state'] => (drainEndsAt == null ? 'present' : 'draining');

function drainSetter(connection: Connection, tables: Tables): Store['setDrain'] {
  return (id, endsAt) =>
    connection.transaction('setDrain', async (tx) => {
      await tx.statement();
      await tx.lock('device', [id], 'no key update');
      const device = tables.devices.get(id);
      if (device === undefined || device.row.state === 'revoked') return false;
      const { drainEndsAt = Infinity, ...row } = device.row;
      const state = row.state === 'present' || row.state === 'draining' ? connectedState(endsAt) : row.state;
      tx.set<MemoryDevice>(device, { row: { ...row, state, ...(endsAt !== null && { drainEndsAt: Math.min(drainEndsAt, endsAt) }) } });
      return true;
    });
}

function sleepNoteSetter(connection: Connection, tables: Tables): Store['setSleepNote'] {
  return (id, sessionEpoch, note) =>
    connection.transaction('setSleepNote', async (tx) => {
      await tx.statement();
      await tx.lock('device', [id], 'no key update');
      const device = tables.devices.get(id);
      if (device?.row.sessionEpoch !== sessionEpoch) return false;
      const { sleep: _sleep, ...row } = device.row;
      tx.set<MemoryDevice>(device, { row: { ...row, ...(note && { sleep: structuredClone(note) }) } });
      return true;
    });
}

function isCurrent(device: MemoryDevice | undefined, sessionEpoch: number): device is MemoryDevice {
  return device?.row.sessionEpoch === sessionEpoch && device.row.state !== 'revoked';
}

function pendingUpdateMethods(connection: Connection, tables: Tables): Pick<Store, 'setPendingUpdate' | 'dropPendingUpdate'> {
  const change = (name: string, id: string, next: (stored: DeviceRow['pendingUpdate']) => DeviceRow['pendingUpdate']): Promise<void> =>
    connection.transaction(name, async (tx) => {
      await tx.statement();
      await tx.lock('device', [id], 'no key update');
      const device = tables.devices.get(id);
      if (device === undefined) return;
      const { pendingUpdate: stored, ...row } = device.row;
      const pendingUpdate = structuredClone(next(stored));
      tx.set<MemoryDevice>(device, { row: { ...row, ...(pendingUpdate && { pendingUpdate }) } });
    });
  return {
    setPendingUpdate: (id, update) => change('setPendingUpdate', id, () => update),
    dropPendingUpdate: (id, release) =>
      change('dropPendingUpdate', id, (stored) => (stored?.package.sha256 === release ? undefined : stored)),
  };
}
