<script lang="ts">
  import { untrack } from 'svelte';

  import type { PoolSummary } from '#contract/api/pools.ts';
  import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';

  import { useSession } from '../../app/context.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import { edited } from '../../parts/form/edited.ts';
  import Form from '../../parts/Form.svelte';
  import { namesOf } from '../../parts/name-list.ts';
  import TextField from '../../parts/TextField.svelte';
  import SettingFields from './SettingFields.svelte';

  /** Edits the tenants that a pool admits and its settings, or creates a pool if `pool` is null. */
  const { pool, onsaved, onclose }: { pool: PoolSummary | null; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  let name = $state('');
  let restore = $state(false);
  const before = untrack(() => ({ tenants: pool?.tenants ?? [] }));
  let admitted = $state(before.tenants.join(', '));
  let fields = $state<SettingFields<typeof POOL_SETTINGS>>();

  async function save(): Promise<void> {
    const tenants = namesOf(admitted);
    await (pool === null ? http.createPool({ name: name.trim(), tenants, restore }) : http.changePool(pool.name, { ...edited(before, { tenants }), ...fields?.change() }));
    onsaved();
    onclose();
  }
</script>

<Form submit={pool ? 'Save' : 'Create the pool'} onsubmit={save} oncancel={onclose}>
  {#if pool === null}<TextField label="Name" name="name" hint="Lower-case letters, digits and hyphens." required maxlength={40} bind:value={name} />{/if}
  <TextField label="Admitted tenants" name="tenants" hint="Separated by commas, or * for all. To keep a tenant’s work in the pool, also set its pools under Tenants." bind:value={admitted} />
  {#if pool === null}<CheckField label="Restore the devices and tokens of a deleted pool of this name" name="restore" bind:checked={restore} />{/if}
  {#if pool !== null}<SettingFields bind:this={fields} settings={POOL_SETTINGS} values={pool} />{/if}
</Form>
