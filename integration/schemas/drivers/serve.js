// The request loop of the JavaScript drivers. driver_test.go documents the requests.
'use strict';

const fs = require('node:fs');
const https = require('node:https');
const readline = require('node:readline');

// Returns an agent that trusts the cluster's certificate authority.
exports.agentOf = (login) => new https.Agent({ ca: fs.readFileSync(login.ca) });

// Responds to each request with the function in operations that it names.
exports.serve = async (operations) => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const response = await operations[request.operation](request).catch((error) => ({
      error: { status: error.status, code: error.errorCode, message: error.status ? error.message : error.stack },
    }));
    console.log(JSON.stringify(response));
  }
};
