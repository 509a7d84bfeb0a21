<script lang="ts">
  import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
  import type { PoolSummary } from '#contract/api/pools.ts';

  import { useSession } from '../../app/context.ts';
  import Form from '../../parts/Form.svelte';
  import SettingFields from './SettingFields.svelte';

  /** Edits what the grid may take of each device of a pool. */
  const { pool, onsaved, onclose }: { pool: PoolSummary; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();
  let fields: SettingFields<typeof MACHINE_SETTINGS>;

  async function save(): Promise<void> {
    await http.changePool(pool.name, { limits: fields.change() });
    onsaved();
    onclose();
  }
</script>

<Form submit="Save" onsubmit={save} oncancel={onclose}>
  <SettingFields bind:this={fields} settings={MACHINE_SETTINGS} values={pool.limits ?? {}} prefix="limits." />
</Form>
