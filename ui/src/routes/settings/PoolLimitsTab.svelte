<script lang="ts">
  import { limitWords } from '#contract/agent/machine-limits.ts';
  import type { PoolSummary } from '#contract/api/pools.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Modal from '../../parts/Modal.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import PoolLimitsForm from './PoolLimitsForm.svelte';

  const { http } = useSession();
  const polled = usePolled(http.pools, () => [], 10_000);
  let edited = $state.raw<PoolSummary | null>(null);
</script>

<div class="toolbar">
  <p class="quiet">What the grid may take of each device of a pool. Where the machine’s user has set a limit too, the stricter one applies.</p>
</div>
<ReadState {polled} what="pools" />
{#if polled.value?.length === 0}
  <p>There are no pools yet.</p>
{:else if polled.value}
  <DataTable rows={polled.value} key={(pool) => pool.name}>
    {#snippet columns(pool)}
      <Column name="Pool" kind="header" width="24%">{pool.name}</Column>
      <Column name="Limits" style="white-space: normal">{limitWords(pool.limits ?? {}).join('; ') || 'none'}</Column>
      <Column name="Actions" kind="actions" width="88px"><Button aria-label="Edit the limits of {pool.name}" onclick={() => (edited = pool)}>Edit</Button></Column>
    {/snippet}
  </DataTable>
{/if}

{#if edited}
  {const pool = $derived(edited)}
  <Modal title="Limits of {pool.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<PoolLimitsForm {pool} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
  </Modal>
{/if}
