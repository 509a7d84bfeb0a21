<script lang="ts">
  import { onMount } from 'svelte';

  import type { SignInMethods } from '#contract/api/access.ts';
  import type { ProblemJson } from '#contract/api/live.ts';

  import Button from '../../parts/Button.svelte';
  import Command from '../../parts/Command.svelte';
  import Problem from '../../parts/Problem.svelte';
  import SignInFrame from './SignInFrame.svelte';

  /** Offers the grid's OpenID provider, if it has one, and asks for an API key. */
  interface Props {
    verifying: boolean;
    problem: ProblemJson | null;
    methods: () => Promise<SignInMethods>;
    onoidc: () => void;
    onkey: (key: string) => void;
  }
  const { verifying, problem, methods, onoidc, onkey }: Props = $props();
  const id = $props.id();
  let key = $state('');
  let shown = $state(false);
  let oidc = $state<SignInMethods['oidc']>(null);
  let isKeySent = $state(false);
  onMount(() => void methods().then((found) => (oidc = found.oidc)));

  function useProvider(): void {
    isKeySent = false;
    onoidc();
  }

  function onsubmit(event: SubmitEvent): void {
    event.preventDefault();
    isKeySent = true;
    if (key.trim() !== '') onkey(key.trim());
  }
</script>

<SignInFrame title="Sign in">
  {#if oidc}
    <Button look="solid" busy={verifying} onclick={useProvider}>Continue with {oidc.provider}</Button>
    <p class="or beside secondary">or</p>
  {/if}
  <form {onsubmit}>
    <label class="secondary" for={id}>API key</label>
    <div class="field">
      <!-- svelte-ignore a11y_autofocus -- the only field of the page -->
      <input {id} type={shown ? 'text' : 'password'} bind:value={key} autocomplete="off" spellcheck="false" autocapitalize="off" autofocus required aria-describedby="{id}-hint" />
      <button class="caption" type="button" aria-pressed={shown} onclick={() => (shown = !shown)}>{shown ? 'Hide' : 'Show'}</button>
    </div>
    <Button look={oidc ? 'line' : 'solid'} type="submit" busy={verifying}>{verifying ? 'Signing in' : 'Sign in'}</Button>
  </form>
  {#if problem}<Problem {problem} title={problem.code === 'UNAUTHENTICATED' ? (isKeySent ? 'The grid rejected this key.' : 'You are not signed in.') : undefined} />{/if}
  <div class="hint" id="{id}-hint">
    <p>The key stays in this browser until you sign out. Starting the coordinator on a terminal prints a link that signs you in. An administrator creates keys with</p>
    <Command text="corpgrid keys create NAME" />
  </div>
</SignInFrame>

<style>
  form {
    display: grid;
    gap: var(--sp-2);
  }
  .or::before,
  .or::after {
    content: '';
    flex: 1;
    border-top: 1px solid var(--line);
  }
  .field {
    display: flex;
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
    background: var(--sunken);
    margin-bottom: var(--sp-2);
  }
  .field:focus-within {
    outline: 2px solid var(--verdigris);
    outline-offset: 1px;
  }
  input {
    flex: 1;
    min-width: 0;
    height: 36px;
    padding: 0 10px;
    border: 0;
    background: none;
    font: var(--fs-1) var(--font-mono);
  }
  input:focus-visible {
    outline: none;
  }
  .field button {
    padding: 0 12px;
  }
  .hint {
    display: grid;
    gap: var(--sp-2);
    margin-top: var(--sp-4);
    padding-top: var(--sp-4);
    border-top: 1px solid var(--line);
    color: var(--ink-2);
  }
</style>
