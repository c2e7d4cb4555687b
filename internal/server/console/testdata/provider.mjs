// An OpenID provider that others wrote: npm's oidc-provider, with its own pages to sign in and to consent.
// It prints its port, and ends with its standard input.
import { createServer } from "node:http";
import { createRequire } from "node:module";

const installed = createRequire(process.env.OIDC_PROVIDER + "/").resolve("oidc-provider");
const { default: Provider } = await import(installed);
const { issuer, client, key, accounts } = JSON.parse(process.argv[2]);

const provider = new Provider(issuer, {
  clients: [client],
  jwks: { keys: [key] },
  pkce: { required: () => true },
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts[sub] }) }),
});
provider.proxy = true; // the test has the certificate

const server = createServer(provider.callback());
server.listen(0, "127.0.0.1", () => console.log("port " + server.address().port));
process.stdin.on("end", () => process.exit()).resume();
