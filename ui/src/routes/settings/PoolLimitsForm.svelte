<script lang="ts">
  import { untrack } from 'svelte';

  import { HOURS_EXAMPLE } from '#contract/agent/hours.ts';
  import { BANDWIDTH_MBIT, type LimitsChange, MAX_LIMIT_CORES } from '#contract/agent/machine-limits.ts';
  import type { PoolSummary } from '#contract/api/pools.ts';

  import { useSession } from '../../app/context.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** Edits what the grid may take of each device of a pool. An empty field removes its limit. */
  const { pool, onsaved, onclose }: { pool: PoolSummary; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  const METERED = [{ value: 'none', text: 'Only if the device’s user allows it' }, { value: 'allow', text: 'Allow' }, { value: 'forbid', text: 'Forbid' }] as const;
  const toGiB = (mib: number | undefined): number | null => (mib === undefined ? null : mib / 1024);
  const toMiB = (gib: number | null): number | null => (gib === null ? null : Math.ceil(gib * 1024));
  const { cores = null, memoryMiB, suspendedMemoryMiB, paging, diskMiB, hours = '', ownerAny, exec, stayAwake, bandwidthMbit = null, metered, modelsInUse } = untrack(() => pool.limits) ?? {};
  const draft = $state({ cores, memory: toGiB(memoryMiB), suspended: toGiB(suspendedMemoryMiB), forbidsPaging: paging === 'forbid', disk: toGiB(diskMiB), hours, forbids: ownerAny === 'forbid', forbidsExec: exec === 'forbid', staysAwake: stayAwake === 'on', bandwidthMbit, metered: metered ?? ('none' as const), forbidsModels: modelsInUse === 'forbid' });

  async function save(): Promise<void> {
    const limits: LimitsChange = {
      cores: draft.cores,
      memoryMiB: toMiB(draft.memory),
      paging: draft.forbidsPaging ? 'forbid' : null,
      suspendedMemoryMiB: toMiB(draft.suspended),
      diskMiB: toMiB(draft.disk),
      bandwidthMbit: draft.bandwidthMbit,
      metered: draft.metered === 'none' ? null : draft.metered,
      modelsInUse: draft.forbidsModels ? 'forbid' : null,
      hours: draft.hours.trim() || null,
      ownerAny: draft.forbids ? 'forbid' : null,
      exec: draft.forbidsExec ? 'forbid' : null,
      stayAwake: draft.staysAwake ? 'on' : stayAwake === 'off' ? 'off' : null,
    };
    await http.changePool(pool.name, { limits });
    onsaved();
    onclose();
  }
</script>

<Form submit="Save" onsubmit={save} oncancel={onclose}>
  <NumberField label="Cores" name="limits.cores" placeholder="no limit" min={1} max={MAX_LIMIT_CORES} bind:value={draft.cores} />
  <NumberField label="Memory in GiB" name="limits.memoryMiB" hint="For shards and models together." placeholder="no limit" min={0} step="any" bind:value={draft.memory} />
  <NumberField label="Memory of suspended shards in GiB" name="limits.suspendedMemoryMiB" hint="With 0, a shard leaves when the device’s user returns." placeholder="no limit" min={0} step="any" bind:value={draft.suspended} />
  <NumberField label="Disk in GiB" name="limits.diskMiB" hint="For the caches and the files of running shards together." placeholder="no limit" min={0} step="any" bind:value={draft.disk} />
  <NumberField label="Bandwidth in Mbit/s" name="limits.bandwidthMbit" hint="For each device’s downloads, and for its uploads." placeholder="no limit" min={BANDWIDTH_MBIT.min} step="any" bind:value={draft.bandwidthMbit} />
  <SelectField label="Work on metered networks" name="limits.metered" options={METERED} bind:value={draft.metered} />
  <TextField label="Hours" name="limits.hours" hint="In each device’s local time, such as {HOURS_EXAMPLE}." placeholder="always" bind:value={draft.hours} />
  <CheckField label="Keep devices awake at those times, even without work" name="limits.stayAwake" bind:checked={draft.staysAwake} />
  <CheckField label="Forbid moving suspended shards to swap" name="limits.paging" bind:checked={draft.forbidsPaging} />
  <CheckField label="Forbid jobs while a device is in use (owner: any)" name="limits.ownerAny" bind:checked={draft.forbids} />
  <CheckField label="Forbid models while a device is in use or on battery" name="limits.modelsInUse" bind:checked={draft.forbidsModels} />
  <CheckField label="Forbid shells and commands in running shards (exec)" name="limits.exec" bind:checked={draft.forbidsExec} />
</Form>
