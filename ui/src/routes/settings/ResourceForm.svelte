<script lang="ts">
  import { untrack } from 'svelte';

  import type { ResourceSummary } from '#contract/api/job-limits.ts';
  import { MAX_RESOURCE_COUNT } from '#contract/jobs/requirements.ts';

  import { useSession } from '../../app/context.ts';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import TextField from '../../parts/TextField.svelte';

  const { resource, onsaved, onclose }: { resource?: ResourceSummary; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();
  let name = $state(untrack(() => resource?.name ?? ''));
  let count = $state(untrack(() => resource?.count ?? null));

  async function save(): Promise<void> {
    if (count !== resource?.count) await http.setResource(name.trim(), count ?? 0, resource === undefined);
    onsaved();
    onclose();
  }
</script>

<Form submit="Save" onsubmit={save} oncancel={onclose}>
  {#if !resource}<TextField label="Name" name="name" placeholder="e.g. matlab" required maxlength={40} bind:value={name} />{/if}
  <NumberField label="Count" name="count" hint="Lowering it stops no running shard." required min={0} max={MAX_RESOURCE_COUNT} bind:value={count} />
</Form>
