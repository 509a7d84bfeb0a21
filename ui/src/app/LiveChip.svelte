<script lang="ts">
  import { reactive } from '../live/reactive.svelte.ts';
  import { duration } from '../parts/format.ts';
  import { useNow, useSession } from './context.ts';

  /** The state and latency of the connection. */
  const SLOW_MS = 3_000;
  const connection = reactive(useSession().socket.connection);
  const now = useNow();

  const state = $derived(connection.current);
  const slow = $derived(state.phase === 'connected' && (state.lagMs ?? 0) > SLOW_MS);
</script>

{#if state.phase !== 'forbidden'}
  <span class={['live beside caption', { slow, offline: state.phase !== 'connected' }]} title="Round trip of the last request to the grid">
    <i></i>
    {#if state.phase === 'connected'}
      <span class="word">Live</span>{#if state.lagMs !== null}<span class="lag">&nbsp;· {duration(state.lagMs)}</span>{/if}
    {:else if state.phase === 'lost'}
      <span class="word">Reconnecting</span><span class="lag">&nbsp;· {duration(now.current - state.since)}</span>
    {:else}
      <span class="word">Connecting</span>
    {/if}
  </span>
{/if}

<style>
  .live {
    gap: 6px;
    white-space: nowrap;
    min-width: 92px;
    margin-left: var(--sp-2);
  }
  i {
    width: 7px;
    height: 7px;
    background: var(--verdigris);
  }
  .slow i {
    background: var(--amber);
  }
  .offline i {
    background: none;
    box-shadow: inset 0 0 0 1.5px var(--amber);
  }
  .lag {
    margin-left: -6px;
  }
  /* The navigation needs the space. */
  @media (max-width: 480px), (min-width: 960px) and (max-width: 1239px) {
    .live {
      min-width: 0;
      margin-left: 0;
    }
    .lag {
      display: none;
    }
  }
  @media (max-width: 480px) {
    /* Only screen readers get the text here. The banner reports a lost connection. */
    .word {
      position: absolute;
      width: 1px;
      height: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
  }
</style>
