<script lang="ts">
  import { untrack } from 'svelte';

  import type { DeviceSummary } from '#contract/api/live.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import { edited } from '../../parts/form/edited.ts';
  import Form from '../../parts/Form.svelte';
  import { namesOf } from '../../parts/name-list.ts';
  import TextField from '../../parts/TextField.svelte';

  /** Edits a device's name, pools, trust and role as a builder. */
  const { device, onsaved, onclose }: { device: DeviceSummary; onsaved: (device: DeviceSummary) => void; onclose: () => void } = $props();
  const { http } = useSession();

  const before = untrack(() => ({ name: device.name, pools: device.pools ?? [], trusted: device.trusted === true }));
  const draft = $state({ ...before, pools: before.pools.join(', ') });
  const builders = usePolled(http.builders, () => []);
  /** Undefined until the user changes it. */
  let builder = $state<boolean>();

  async function save(): Promise<void> {
    const change = edited(before, { ...draft, name: draft.name.trim(), pools: namesOf(draft.pools) });
    onsaved(await http.changeDevice(device.id, { ...change, builder }));
    onclose();
  }
</script>

<Form submit="Save" onsubmit={save} oncancel={onclose}>
  <TextField label="Name" name="name" required maxlength={120} bind:value={draft.name} />
  <TextField label="Pools" name="pools" hint="Separated by commas. In no pool, it gets the work of every tenant that is bound to none." bind:value={draft.pools} />
  <CheckField label="Trust this device" name="trusted" hint="It decides results alone, and can receive the secrets of every tenant whose jobs it may run." bind:checked={draft.trusted} />
  {#if builders.value}<CheckField label="Build environments" hint="It installs the packages and images that the jobs of all tenants ask for." bind:checked={() => builder ?? builders.value?.some(({ id }) => id === device.id) === true, (isOn) => (builder = isOn)} />{/if}
</Form>
