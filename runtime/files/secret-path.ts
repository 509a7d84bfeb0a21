/** Recognizes the paths of files that look secret. They have `/` between their parts. */

const CREDENTIAL_FILE =
  /(^|\/)(\.(ssh|gnupg|aws|azure|kube|docker)(\/|$)|(\.(netrc|pgpass|npmrc|pypirc|envrc|env(\.\w+)?|\w*_history)|kubeconfig)$)|\.(key|p12|pfx|ppk|jks|keytab|kdbx)(\.(bak|old|orig)|~)?$/i;
const SECRET_WORD = /(^|[/_.-])(secrets?|credentials?|creds|passwords?|api[_-]?keys?|token|service[_-]?account)([/_.-]|$)/i;
/** Names of files that often hold secrets, but can also be harmless. */
const MAYBE_SECRET =
  /(^|\/)(id_(rsa|dsa|ecdsa|ed25519)\w*|g?shadow-?|kaggle\.json|\.(Renviron|my\.cnf|s3cfg|htpasswd))$|\.(pem|env|tfstate)$/i;

export function isCredentialFile(path: string): boolean {
  return CREDENTIAL_FILE.test(path);
}

export function hasSecretWord(path: string): boolean {
  return SECRET_WORD.test(path);
}

/** Whether a file may be secret by its path alone, for callers that do not inspect its contents. */
export function isSecretPath(path: string): boolean {
  return isCredentialFile(path) || hasSecretWord(path) || MAYBE_SECRET.test(path);
}
