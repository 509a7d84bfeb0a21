<script lang="ts">
  import type { PoolSummary } from '#contract/api/pools.ts';
  import { ALL_TENANTS } from '#contract/pools/pool-rules.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { count } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import CreateButton from './CreateButton.svelte';
  import PoolForm from './PoolForm.svelte';

  const { http } = useSession();
  const reading = usePolled(http.pools, () => [], 5_000);
  const pools = $derived(reading.value);
  let edited = $state.raw<PoolSummary | null>(null);
  let confirm: Confirm;

  const refresh = (): void => void reading.refresh();
</script>

<div class="toolbar">
  <p class="quiet">A pool’s devices get only the work of the tenants that it admits. Add a device on its page, or with an enrolment token.</p>
  <div class="end">
    <CreateButton label="Create a pool">
      {#snippet children(close)}<PoolForm pool={null} onsaved={refresh} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
{#if reading.problem}<Problem problem={reading.problem} title="The pools could not be read." />{/if}
{#if pools?.length}
  <table class="data-table stacked">
    <thead>
      <tr>
        <th scope="col">Pool</th>
        <th scope="col">Admits</th>
        <th scope="col">Bound tenants</th>
        <th scope="col" class="n" style:width="110px">Connected</th>
        <th scope="col" class="n" style:width="84px">Trusted</th>
        <th scope="col" class="n" style:width="84px">Builders</th>
        <th scope="col" class="n" style:width="84px" title="Waiting shards and model requests that another machine could serve">Demand</th>
        <th scope="col" style:width="64px">Peers</th>
        <th scope="col" style:width="156px"><span class="hidden">Actions</span></th>
      </tr>
    </thead>
    <tbody>
      {#each pools as pool (pool.name)}
        {@const admits = pool.tenants.includes(ALL_TENANTS) ? 'all tenants' : pool.tenants.join(', ') || 'nobody'}
        <tr>
          <th scope="row"><a href="/devices?find={pool.name}">{pool.name}</a></th>
          <td data-label="Admits" title={admits}>{admits}</td>
          <td data-label="Bound tenants" title={pool.boundTenants.join(', ')}>{pool.boundTenants.join(', ') || 'none'}</td>
          <td data-label="Connected" class="n">{count(pool.connected)} of {count(pool.devices.length)}</td>
          <td data-label="Trusted" class="n">{count(pool.trusted)}</td>
          <td data-label="Builders" class="n">{count(pool.builders)}</td>
          <td data-label="Demand" class="n">{pool.demand === undefined ? 'unknown' : count(pool.demand)}</td>
          <td data-label="Peers">{pool.peers ? 'on' : 'off'}</td>
          <td class="row-actions">
            <Button aria-label="Edit {pool.name}" onclick={() => (edited = pool)}>Edit</Button>
            <Button aria-label="Delete {pool.name}" onclick={() => confirm.ask(`Delete ${pool.name}?`, () => http.deletePool(pool.name).then(refresh))}>Delete</Button>
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
  {#each pools as { name, autoscaler } (name)}{#if autoscaler}<p class="quiet">Autoscaler of {name}: {autoscaler}.</p>{/if}{/each}
{:else if pools}
  <p>There is no pool.</p>
{:else if !reading.problem}
  <Skeleton label="The pools are loading" rows={3} />
{/if}

{#if edited}
  {@const pool = edited}
  <Modal title="Edit {pool.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<PoolForm {pool} onsaved={refresh} onclose={close} />{/snippet}
  </Modal>
{/if}
<Confirm bind:this={confirm} confirm="Delete the pool">
  <p>The work that runs through this pool stops. Its devices, tenants and jobs stay limited to it until you change their pools.</p>
</Confirm>
